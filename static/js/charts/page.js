// [data-charts]: the charts of a page. Loads the unfolded ones near the viewport, follows the current time, and
// zooms by changing the URL.
import { lastMessageAt, now } from "../lib/clock.js";
import { request } from "../lib/request.js";
import "../timeline/axis.js";
import "./groups.js";
import { Plot } from "./plot.js";
import { openRange } from "./range.js";

const POINTS_PER_CHART = 600;
const PRELOAD_MARGIN = "300px";
const MIN_RELOAD_INTERVAL_MS = 5000;
// Without news from zkdash for this long, the range doesn't move on.
const MAX_SILENCE_MS = 8000;
let currentRoot = null;

class Charts {
  #root;
  #range;
  #firstSince;
  #fullLengthMs;
  #plots = [];
  #plotsToLoad = new Set();
  #isLoading = false;
  #reloadedAt = now();

  constructor(root, { since, until, live }) {
    this.#root = root;
    this.#range = { since: Number(since), until: Number(until), isLive: live !== undefined };
    this.#firstSince = this.#range.since;
    this.#fullLengthMs = Number(live);
    const zoom = (from, to) => openRange(from, to, root.dataset.zoomUrl);
    for (const element of root.querySelectorAll("[data-metric]")) {
      this.#plots.push(new Plot(element, this.#range, zoom));
    }
  }

  start() {
    this.#loadWhenNearViewport();
    this.#recolourWithTheme();
    if (!this.#range.isLive) {
      // Its outages may still end, or be marked as planned.
      document.addEventListener("htmx:after:swap", () => this.#plots.forEach((plot) => plot.recolour()));
      return;
    }

    const thousandthMs = (this.#range.until - this.#range.since) / 1000;
    setInterval(() => this.#moveOn(), Math.min(Math.max(thousandthMs, 1000), 10000));
    setInterval(() => this.#reloadIfDue(), 1000);
  }

  get #isVisible() {
    return !document.hidden && this.#root.isConnected;
  }

  #loadWhenNearViewport() {
    const observer = new IntersectionObserver((entries) => {
      const nearElements = entries.filter((entry) => entry.isIntersecting).map((entry) => entry.target);
      for (const element of nearElements) observer.unobserve(element);
      this.#load(this.#plots.filter((plot) => nearElements.includes(plot.element)));
    }, { rootMargin: PRELOAD_MARGIN });
    for (const plot of this.#plots) observer.observe(plot.element);
  }

  #recolourWithTheme() {
    const recolour = () => this.#plots.forEach((plot) => plot.recolour());
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", recolour);
    new MutationObserver(recolour).observe(document.documentElement, { attributeFilter: ["data-theme"] });
  }

  /** One request runs at a time. The plots that come up meanwhile share the next one. */
  async #load(plots) {
    for (const plot of plots) this.#plotsToLoad.add(plot);
    if (this.#isLoading) return;

    this.#isLoading = true;
    while (this.#plotsToLoad.size) {
      const batch = [...this.#plotsToLoad];
      this.#plotsToLoad.clear();
      await this.#fetchAndShow(batch);
    }
    this.#isLoading = false;
  }

  async #fetchAndShow(plots) {
    if (this.#range.isLive) this.#endRangeNow();
    try {
      const history = await this.#fetchHistory(plots);
      for (const plot of plots) plot.showHistory(history);
    } catch (error) {
      for (const plot of plots) plot.showFailure(error.message, () => this.#load([plot]));
    }
  }

  async #fetchHistory(plots) {
    const url = new URL(this.#root.dataset.source, location.href);
    for (const plot of plots) url.searchParams.append("metric", plot.metric);
    url.searchParams.set("since", Math.floor(this.#range.since));
    url.searchParams.set("until", Math.ceil(this.#range.until));
    url.searchParams.set("points", POINTS_PER_CHART);

    const response = await request(url, { headers: { Accept: "application/json" } });
    const body = await response.json();
    if (!response.ok) throw new Error(body.detail ?? response.statusText);
    return body;
  }

  /** The range grows from the start of the recording until it has its full length. */
  #endRangeNow() {
    this.#range.until = now();
    this.#range.since = Math.max(this.#firstSince, this.#range.until - this.#fullLengthMs);
  }

  #moveOn() {
    if (!this.#isVisible || now() > lastMessageAt() + MAX_SILENCE_MS) return;
    this.#endRangeNow();
    for (const plot of this.#plots) plot.followRange();
  }

  /** Reload the whole range, because old points are merged over time, but never faster than points are recorded. */
  #reloadIfDue() {
    const loadedPlots = this.#plots.filter((plot) => plot.history);
    const shortestStepMs = Math.min(...loadedPlots.map((plot) => plot.history.step_ms));
    const intervalMs = Math.max(MIN_RELOAD_INTERVAL_MS, shortestStepMs);
    if (!this.#isVisible || now() - this.#reloadedAt < intervalMs) return;

    this.#reloadedAt = now();
    this.#load(loadedPlots);
  }
}

/** A live update can add the charts, or replace them with those of other servers. */
function startNewCharts() {
  const root = document.querySelector("[data-charts]");
  if (!root || root === currentRoot) return;
  currentRoot = root;
  new Charts(root, document.getElementById("chart-range").dataset).start();
}

document.addEventListener("htmx:after:swap", startNewCharts);
startNewCharts();
