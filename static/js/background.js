// While zkdash doesn't respond to background requests, the page keeps its content, says so in #outdated, and retries.
import { reloadToSignIn } from "./lib/reload.js";
import { NoResponse, request } from "./lib/request.js";

// A restart of zkdash isn't worth a note.
const GRACE_MS = 2500;
const FIRST_RETRY_DELAY_MS = 3000;
const MAX_RETRY_DELAY_MS = 30000;
const RETRY_TIMEOUT_MS = 10000;

const note = Object.assign(document.createElement("p"), { className: "banner stale" });
// The htmx requests that have failed, by the elements that wait for them.
const failedByTarget = new Map();
let lastFailed = null;
let retryDelayMs = FIRST_RETRY_DELAY_MS;
let retryTimer = 0;
let graceTimer = 0;

function onNoResponse({ detail }) {
  const isFirst = lastFailed === null;
  lastFailed = detail;
  if (detail.failure.needsSignIn || "stale" in document.documentElement.dataset) showNote();
  else if (isFirst) graceTimer = setTimeout(showNote, GRACE_MS);
  if (detail.failure.mayReload) reloadToSignIn(detail.pageUrl);

  clearTimeout(retryTimer);
  retryTimer = setTimeout(retry, retryDelayMs);
}

function showNote() {
  const { message, needsSignIn } = lastFailed.failure;
  document.documentElement.toggleAttribute("data-stale", true);
  if (note.isConnected && note.dataset.reason === message) return;

  const text = document.createElement("span");
  const title = Object.assign(document.createElement("strong"), { textContent: "This page may be out of date." });
  text.append(title, ` ${message} `, needsSignIn ? createSignInLink() : "Retrying…");
  note.replaceChildren(text);
  note.dataset.reason = message;
  document.getElementById("outdated")?.prepend(note);
}

/** A new tab keeps what was typed here, and works from a frame. This page recovers with its next retry. */
function createSignInLink() {
  const properties = { href: location.href, target: "_blank", textContent: "Open a new tab to sign in" };
  return Object.assign(document.createElement("a"), properties);
}

/** HEAD finds out whether zkdash is back, without repeating an action. */
function retry() {
  // The user may be signing in in another tab, which each new redirect would disturb.
  if (lastFailed === null || (document.hidden && lastFailed.failure.needsSignIn)) return;

  retryDelayMs = Math.min(2 * retryDelayMs, MAX_RETRY_DELAY_MS);
  const { url, headers, pageUrl } = lastFailed;
  request(url, { method: "HEAD", headers, pageUrl, signal: AbortSignal.timeout(RETRY_TIMEOUT_MS) }).catch(() => {});
}

function onResponse() {
  clearTimeout(graceTimer);
  clearTimeout(retryTimer);
  lastFailed = null;
  // A proxy may pass the HEAD and fail the repeated request again.
  if (failedByTarget.size === 0) retryDelayMs = FIRST_RETRY_DELAY_MS;
  note.remove();
  delete document.documentElement.dataset.stale;

  const failed = [...failedByTarget.values()];
  failedByTarget.clear();
  failed.forEach(repeat);
}

function repeat({ sourceElement: source, target, swap, select, push, replace, request: { action } }) {
  if (source.isConnected && target.isConnected) htmx.ajax("GET", action, { source, target, swap, select, push, replace });
}

/** Return the URL that the address bar would show after an htmx request, if it changes. */
function findPageUrl({ push, replace, request: { method, action } }) {
  const url = [push, replace].find((value) => value && value !== "false");
  if (method !== "GET" || !url) return undefined;
  return String(url) === "true" ? action : url;
}

document.addEventListener("htmx:config:request", ({ detail: { ctx } }) => {
  failedByTarget.delete(ctx.target);
  // htmx's own timeout looks like a cancelled request, so a page would never notice that zkdash hangs.
  const limit = ctx.sourceElement.matches("[data-refreshes]") ? { signal: AbortSignal.timeout(RETRY_TIMEOUT_MS) } : {};
  ctx.fetch = (url, options) => request(url, { ...options, ...limit, pageUrl: findPageUrl(ctx) });
});
document.addEventListener("htmx:error", ({ detail: { ctx, error } }) => {
  if (error instanceof NoResponse && ctx.request.method === "GET") failedByTarget.set(ctx.target, ctx);
});
document.addEventListener("zkdash:no-response", onNoResponse);
document.addEventListener("zkdash:response", onResponse);
document.addEventListener("visibilitychange", retry);
addEventListener("online", retry);
