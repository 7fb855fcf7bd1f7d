// [data-charts]: the charts of a page. Loads those near the viewport, follows the current time, and zooms by changing
// the URL.
import { heardAt, now } from "../lib/clock.js";
import { Plot } from "./plot.js";

const POINTS = 600;
const NEAR = "300px"; // also load charts this far below the viewport
const FETCH_MS = 5000; // fetch new points at most this often, and never faster than they are recorded
let started = null;

/** Start the charts of the page. A live update can add them, or replace them with those of other servers. */
function startNew() {
  const root = document.querySelector("[data-charts]");
  if (!root || root === started) return;
  started = root;
  start(root, document.getElementById("chart-range").dataset);
}

function start(root, range) {
  const view = { since: Number(range.since), until: Number(range.until), live: "live" in range };
  const began = view.since;
  const longest = Number(range.live);
  const plots = new Map();
  let wanted = new Set();
  let busy = false;

  for (const element of root.querySelectorAll("[data-metric]")) {
    plots.set(element.dataset.metric, new Plot(element, view, zoom));
  }

  function zoom(since, until) {
    const url = new URL(location.href);
    for (const name of ["range", "from", "to"]) url.searchParams.delete(name);
    url.searchParams.set("range", "own");
    url.searchParams.set("from", moment(since));
    url.searchParams.set("to", moment(until));
    location.assign(url);
  }

  function moment(at) { return new Date(Math.round(at / 1000) * 1000).toISOString().slice(0, 19); }

  function address(metrics, since, until) {
    const url = new URL(root.dataset.source, location.href);
    for (const metric of metrics) url.searchParams.append("metric", metric);
    url.searchParams.set("since", Math.floor(since));
    url.searchParams.set("until", Math.ceil(until));
    url.searchParams.set("points", POINTS);
    return url;
  }

  async function ask(metrics, since, until) {
    const answer = await fetch(address(metrics, since, until), { headers: { Accept: "application/json" } });
    const body = await answer.json();
    if (!answer.ok) throw new Error(body.detail ?? answer.statusText);
    return body;
  }

  // Load all charts near the viewport that have no data yet in one request.
  async function load() {
    if (busy || !wanted.size) return;
    busy = true;
    const metrics = [...wanted];
    wanted = new Set();
    if (view.live) follow();
    try {
      const body = await ask(metrics, view.since, view.until);
      for (const metric of metrics) plots.get(metric).show(body);
    } catch (error) {
      for (const metric of metrics) plots.get(metric).fail(error.message, () => { wanted.add(metric); load(); });
    }
    busy = false;
    load();
  }

  // The range ends now. It grows from the start of the recording until it has its full length.
  function follow() { [view.since, view.until] = [Math.max(began, now() - longest), now()]; }

  // Reload the whole range, because old points are merged into longer ones over time.
  function renew() {
    for (const [metric, plot] of plots) if (plot.body) wanted.add(metric);
    load();
  }

  const watcher = new IntersectionObserver((entries) => {
    for (const { target, isIntersecting } of entries) {
      if (!isIntersecting) continue;
      watcher.unobserve(target);
      wanted.add(target.dataset.metric);
    }
    load();
  }, { rootMargin: NEAR });
  for (const plot of plots.values()) watcher.observe(plot.element);

  if (view.live) {
    let asked = now();
    const step = Math.min(Math.max((view.until - began) / 1000, 1000), 10000);
    setInterval(() => {
      if (document.hidden || !root.isConnected || now() > heardAt() + 8000) return; // no news from zkdash: don't move the range on
      follow();
      for (const plot of plots.values()) plot.move();
    }, step);
    setInterval(() => {
      const steps = [...plots.values()].map((plot) => plot.body?.step_ms ?? Infinity);
      if (document.hidden || !root.isConnected || now() - asked < Math.max(FETCH_MS, Math.min(...steps))) return;
      asked = now();
      renew();
    }, 1000);
  }

  const redraw = () => { for (const plot of plots.values()) plot.recolour(); };
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", redraw);
  new MutationObserver(redraw).observe(document.documentElement, { attributeFilter: ["data-theme"] });
}

document.addEventListener("htmx:after:swap", startNew);
startNew();
