// Keeps the websockets of a page connected, and shows whether the page is live or how old it is.
import { heardAt } from "./lib/clock.js";
import { Feed } from "./lib/feed.js";
import { clock, span } from "./time.js";

const MAX_AGE_MS = 5000; // older content isn't live
const MAX_POLLED_AGE_MS = 10000;
const GRACE_MS = 2500; // how long connecting may take before the page mentions it
const WORST_FIRST = ["gone", "late", "polling", "off", "live"];

const mark = document.getElementById("live");
const markText = document.getElementById("live-text");
const announcer = document.getElementById("announcer");
const feeds = new WeakMap();
let loadedAt = Date.parse(mark.querySelector("time").dateTime);
let shownState = "";
let hasAnnouncedOutage = false;

const sockets = () => [...document.querySelectorAll("[hx-ws\\:connect]")];

function feedOf(element) {
  if (!feeds.has(element)) feeds.set(element, new Feed(element, update));
  return feeds.get(element);
}

function judge(feed) {
  const old = { state: "late", words: `not live: ${span(feed.ageMs / 1000)} old` };
  if (feed.needsReload) return { state: "late", words: "not live: reload this page" };
  if (feed.socket === "open") {
    if (feed.ageMs > MAX_AGE_MS) return old;
    return feed.fault ? { state: "off", words: "updating" } : { state: "live", words: "live" };
  }
  const isBrief = feed.offlineMs < GRACE_MS;
  if (feed.isAnswered === false && !isBrief) return { state: "gone", words: `no answer from zkdash since ${clock(new Date(heardAt()))}` };
  if (feed.isAnswered && feed.hasFailed && !isBrief && feed.ageMs < MAX_POLLED_AGE_MS) return { state: "polling", words: "not live: polling every 5 s" };
  return feed.ageMs > MAX_AGE_MS ? old : { state: "off", words: "connecting" };
}

function judgePage() {
  const verdicts = [];
  for (const socket of sockets()) {
    const verdict = judge(feedOf(socket));
    // Each click in the tree of znodes opens a websocket for content that has just been loaded.
    if (socket.id === "socket" || verdict.words !== "connecting") verdicts.push(verdict);
  }
  return verdicts.sort((a, b) => WORST_FIRST.indexOf(a.state) - WORST_FIRST.indexOf(b.state))[0];
}

function update() {
  const { state, words } = judgePage();
  const isFrameOnly = !sockets().some((socket) => "content" in socket.dataset);
  const text = isFrameOnly && ["live", "off"].includes(state) ? `as of ${clock(new Date(loadedAt))}` : words;
  if (markText.textContent !== text) markText.textContent = text;
  mark.toggleAttribute("data-frame-only", isFrameOnly);
  mark.title = isFrameOnly ? "Only the states of the clusters are live. Reload the page to update the rest." : "";
  if (state === shownState) return;

  if (state === "gone" || state === "polling") {
    announcer.textContent = words;
    hasAnnouncedOutage = true;
  } else if (state === "live" && hasAnnouncedOutage) {
    announcer.textContent = "live again";
    hasAnnouncedOutage = false;
  }
  shownState = mark.dataset.state = document.documentElement.dataset.live = state;
  document.dispatchEvent(new CustomEvent("zkdash:live"));
}

function check() {
  for (const socket of sockets()) feedOf(socket).check();
  update();
}

function onSocket(name, handle) {
  document.addEventListener(`htmx:ws:${name}`, (event) => {
    if (event.target.matches?.("[hx-ws\\:connect]")) handle(feedOf(event.target), event.detail, event);
  });
}

onSocket("before:connection", (feed, { connection }) => feed.onConnecting(connection));
onSocket("close", (feed, { reason, code }) => { if (reason === "closed") feed.onClose(code); });
onSocket("before:message:incoming", (feed, { connection, message }, event) => {
  if (!feed.onMessage(connection, message.data)) event.preventDefault();
});
onSocket("after:message:incoming", (feed, { connection, message }) => feed.onSwapped(connection, message.data));

// [data-holds-input] isn't updated while something is typed into it, because an update may remove the field.
document.addEventListener("input", ({ target }) => {
  const section = target.closest("[data-holds-input]");
  if (!section) return;
  const isTyped = [...section.querySelectorAll("input")].some((field) => field.name !== "by" && field.value !== field.defaultValue);
  const wasHeld = section.hasAttribute("hx-morph-skip");
  section.toggleAttribute("hx-morph-skip", isTyped);
  if (wasHeld && !isTyped) feedOf(document.getElementById("socket")).connect(); // for what it has missed
});
// The error page of a cluster that is away loads again when the cluster's state changes.
const awaitedState = document.getElementById("awaited")?.dataset.state;
document.addEventListener("htmx:after:swap", () => {
  if (document.getElementById("awaited")?.dataset.state !== awaitedState) location.reload();
});
document.addEventListener("htmx:after:history:push", () => { loadedAt = heardAt(); });
// Otherwise, htmx would replace the whole body after Back, with the elements that scripts have looked up.
document.addEventListener("htmx:before:history:restore", (event) => event.preventDefault());
document.addEventListener("visibilitychange", check);
addEventListener("online", () => sockets().forEach((socket) => feedOf(socket).connect()));
setInterval(check, 1000);
update();
