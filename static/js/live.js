// Keeps the websockets of a page connected, and shows whether the page is live or how old it is.
import "./background.js";
import { lastMessageAt } from "./lib/clock.js";
import { announce, setText } from "./lib/dom.js";
import { Feed } from "./lib/feed.js";
import { formatClock, formatDuration } from "./time.js";

const SOCKET = "[hx-ws\\:connect]";
const MAX_LIVE_AGE_MS = 5000;
const MAX_POLLED_AGE_MS = 10000;
// How long connecting may take before the page mentions it.
const GRACE_MS = 2500;
const STATES_WORST_FIRST = ["gone", "late", "polling", "off", "live"];

const mark = document.getElementById("live");
const feeds = new WeakMap();
let loadedAt = Date.parse(mark.querySelector("time").dateTime);
let shownState = "";
let hasAnnouncedOutage = false;

const findSockets = () => [...document.querySelectorAll(SOCKET)];

function getFeed(socket) {
  if (!feeds.has(socket)) feeds.set(socket, new Feed(socket, updateMark));
  return feeds.get(socket);
}

/** Let the page's content follow another query. A new websocket gets all of it first, so nothing else is fetched. */
export function changeLiveQuery(getSearch) {
  const socket = document.getElementById("socket");
  const url = new URL(socket.getAttribute("hx-ws:connect"), location.href);
  const [frame, page] = url.searchParams.getAll("page");
  const pageUrl = new URL(page, location.href);
  url.search = new URLSearchParams([["page", frame], ["page", pageUrl.pathname + getSearch(pageUrl)]]);
  socket.setAttribute("hx-ws:connect", url.pathname + url.search);
  getFeed(socket).connect();
}

function assessFeed(feed) {
  if (feed.needsReload) return { state: "late", text: "not live: reload this page" };
  if (feed.needsSignIn) return { state: "gone", text: "not live: sign in again" };

  const isOpen = feed.socket === "open";
  if (!isOpen && feed.offlineMs >= GRACE_MS) {
    if (feed.isAnswered === false) {
      return { state: "gone", text: `no response from zkdash since ${formatClock(new Date(lastMessageAt()))}` };
    }
    if (feed.isAnswered && feed.hasFailed && feed.ageMs < MAX_POLLED_AGE_MS) {
      return { state: "polling", text: "not live: polling every 5 s", hint: "Check that your proxy forwards WebSockets." };
    }
  }

  if (feed.ageMs > MAX_LIVE_AGE_MS) {
    return { state: "late", text: `not live: ${formatDuration(feed.ageMs / 1000)} old` };
  }
  if (!isOpen) return { state: "off", text: "connecting" };
  if (feed.fault) return { state: "off", text: "updating" };
  return { state: "live", text: "live" };
}

function findWorstStatus() {
  const statuses = [];
  for (const socket of findSockets()) {
    const status = assessFeed(getFeed(socket));
    // Each click in the tree of znodes opens a websocket for content that has just been loaded.
    if (socket.id === "socket" || status.text !== "connecting") statuses.push(status);
  }
  statuses.sort((a, b) => STATES_WORST_FIRST.indexOf(a.state) - STATES_WORST_FIRST.indexOf(b.state));
  return statuses[0];
}

function updateMark() {
  const { state, text, hint } = findWorstStatus();
  const frozen = describeFrozenContent();
  const showsFrozenText = frozen !== null && ["live", "off"].includes(state);

  setText(document.getElementById("live-text"), showsFrozenText ? frozen.text : text);
  mark.toggleAttribute("data-frame-only", frozen !== null);
  mark.title = hint ?? frozen?.title ?? "";
  if (state !== shownState) changeState(state, text);
}

/** Returns what the mark says if the page's content doesn't follow its clusters, and otherwise null. */
function describeFrozenContent() {
  if (document.getElementById("moments")) {
    return { text: "point in time", title: "Only cluster status is live." };
  }
  if (findSockets().some((socket) => "content" in socket.dataset)) return null;
  return {
    text: `as of ${formatClock(new Date(loadedAt))}`,
    title: "Only cluster status is live. Reload the page to update the rest.",
  };
}

function changeState(state, text) {
  if (state === "gone" || state === "polling") {
    announce(text);
    hasAnnouncedOutage = true;
  } else if (state === "live" && hasAnnouncedOutage) {
    announce("live again");
    hasAnnouncedOutage = false;
  }

  shownState = state;
  mark.dataset.state = state;
  document.documentElement.dataset.live = state;
  document.dispatchEvent(new CustomEvent("zkdash:live"));
}

function checkFeeds() {
  for (const socket of findSockets()) getFeed(socket).reconnectIfSilent();
  updateMark();
}

function onSocketEvent(name, handle) {
  document.addEventListener(`htmx:ws:${name}`, (event) => {
    if (event.target.matches?.(SOCKET)) handle(getFeed(event.target), event.detail, event);
  });
}

/** [data-holds-input] isn't updated while something is typed or chosen in it, because an update may remove the field. */
function holdUpdatesWhileTyping({ target }) {
  const section = target.closest("[data-holds-input]");
  if (!section) return;

  const fields = [...section.querySelectorAll("input, textarea")];
  const isChanged = (field) => field.value !== field.defaultValue || field.checked !== field.defaultChecked;
  const hasInput = fields.some((field) => field.name !== "by" && isChanged(field));
  const wasHeld = section.hasAttribute("hx-morph-skip");
  section.toggleAttribute("hx-morph-skip", hasInput);

  // A new websocket gets what the section has missed.
  if (wasHeld && !hasInput) getFeed(document.getElementById("socket")).connect();
}

onSocketEvent("before:connection", (feed, { connection }) => feed.onConnecting(connection));
onSocketEvent("close", (feed, { reason, code }) => {
  if (reason === "closed") feed.onClose(code);
});
onSocketEvent("before:message:incoming", (feed, { connection, message }, event) => {
  if (!feed.onMessage(connection, message.data)) event.preventDefault();
});
onSocketEvent("after:message:incoming", (feed, { connection, message }) => feed.onSwapped(connection, message.data));

// The error page of a cluster that is away loads again when the cluster's state changes.
const awaitedState = document.getElementById("awaited")?.dataset.state;
document.addEventListener("htmx:after:swap", () => {
  if (document.getElementById("awaited")?.dataset.state !== awaitedState) location.reload();
});
// Otherwise, htmx would replace the whole body after Back, with the elements that scripts have looked up.
document.addEventListener("htmx:before:history:restore", (event) => event.preventDefault());
document.addEventListener("htmx:after:history:push", () => { loadedAt = lastMessageAt(); });
document.addEventListener("input", holdUpdatesWhileTyping);
document.addEventListener("visibilitychange", checkFeeds);
addEventListener("online", () => findSockets().forEach((socket) => getFeed(socket).connect()));
setInterval(checkFeeds, 1000);
updateMark();
