// Keyboard shortcuts: [data-keys] are links with a shortcut, [data-step] are rows to step through. Shortcuts can be
// switched off on /keys, and are ignored while somebody types.
import { copyText } from "./copy.js";
import { openGo, openShortcuts } from "./go.js";
import { announce, hasModifier } from "./lib/dom.js";

const STORAGE_KEY = "zkdash.keys";
const SWITCH = '[data-setting="keys"]';
const SECOND_KEY_TIMEOUT_MS = 1200;
let firstKey = "";
let firstKeyAt = 0;

const isField = (element) => element.matches?.("input, textarea, select, [contenteditable]");
const isVisible = (element) => element.checkVisibility?.() ?? element.offsetParent !== null;

export function areKeysOff() {
  try {
    return localStorage.getItem(STORAGE_KEY) === "off";
  } catch {
    return false;
  }
}

export function isAwaitingSecondKey() {
  return firstKey !== "" && performance.now() - firstKeyAt < SECOND_KEY_TIMEOUT_MS;
}

function focusAdjacentRow(step) {
  const rows = [...document.querySelectorAll("main [data-step]")].filter(isVisible);
  const index = rows.indexOf(document.activeElement);
  if (index >= 0) rows[index + step]?.focus();
  else rows.at(step > 0 ? 0 : -1)?.focus();
}

function openAdjacentCluster(step) {
  const links = [...document.querySelectorAll(".side__link")];
  const index = links.findIndex((link) => link.ariaCurrent);
  if (index >= 0) links.at((index + step) % links.length).click();
  else links.at(step > 0 ? 0 : -1)?.click();
}

function turnPage(relation) {
  document.querySelector(`main [rel="${relation}"]`)?.click();
}

/** Open the page above this one: its list, the first page of its tab, its cluster, or all clusters. */
function openParentPage() {
  const selectors = ["[data-up]", ".bar .tabs [aria-current]", ".bar--cluster .tabs a", ".rail__brand"];
  const isThisPage = (link) => link.pathname.replace(/\/$/, "") === location.pathname.replace(/\/$/, "");
  const links = selectors.map((selector) => document.querySelector(selector));
  links.find((link) => link && !isThisPage(link))?.click();
}

function focusFilterOrGo() {
  const filter = document.querySelector('[data-key="/"]');
  filter?.closest("details")?.setAttribute("open", "");
  if (filter) filter.focus();
  else openGo();
}

/** Click something in the selected row or, on the page of a cluster or an incident, in its verdict or its actions. */
function clickInSelection(selector) {
  const row = document.activeElement?.closest("article, li, tr");
  const selection = row ?? document.getElementById("verdict") ?? document.getElementById("act");
  selection?.querySelector(selector)?.click();
}

async function copyLink() {
  const row = document.activeElement?.closest("[data-step]");
  const isCopied = await copyText(row?.href ?? location.href);
  announce(isCopied ? "Link copied" : "");
}

const ACTIONS = {
  "/": focusFilterOrGo,
  "?": openShortcuts,
  a: () => clickInSelection('form[action$="/acknowledge"] button'),
  s: () => clickInSelection('a[href*="/silences/new"]'),
  y: copyLink,
  j: () => focusAdjacentRow(1),
  k: () => focusAdjacentRow(-1),
  u: openParentPage,
  n: () => turnPage("next"),
  p: () => turnPage("prev"),
  "]": () => openAdjacentCluster(1),
  "[": () => openAdjacentCluster(-1),
};

/** Returns whether the key is a shortcut, or a part of one. */
function runShortcut(key) {
  const sequence = isAwaitingSecondKey() ? `${firstKey} ${key}` : "";
  firstKey = "";
  const link = sequence && document.querySelector(`[data-keys="${CSS.escape(sequence)}"]`);
  const startsSequence = document.querySelector(`[data-keys^="${CSS.escape(key)} "]`);

  if (link) {
    link.click();
  } else if (startsSequence) {
    firstKey = key;
    firstKeyAt = performance.now();
  } else if (!sequence && ACTIONS[key]) {
    ACTIONS[key]();
  } else {
    return false;
  }
  return true;
}

function mayBeShortcut(event) {
  if (hasModifier(event) || event.isComposing || event.defaultPrevented || event.key.length !== 1) return false;
  if (isField(event.target) || document.querySelector("dialog[open]") || areKeysOff()) return false;
  // In the tree, letters find rows.
  return !event.target.closest?.("#tree") || "/?".includes(event.key);
}

function isControlK(event) {
  return (event.ctrlKey || event.metaKey) && !event.shiftKey && !event.altKey && event.key.toLowerCase() === "k";
}

function updateSwitch() {
  for (const checkbox of document.querySelectorAll(SWITCH)) checkbox.checked = !areKeysOff();
}

document.addEventListener("keydown", (event) => {
  if (isControlK(event)) {
    event.preventDefault();
    openGo();
  } else if (event.key === "Escape" && isField(event.target) && !event.target.closest("dialog, [popover]")) {
    event.target.blur();
  } else if (mayBeShortcut(event) && runShortcut(event.key)) {
    event.preventDefault();
    event.stopImmediatePropagation();
  }
});

document.addEventListener("change", ({ target }) => {
  if (!target.matches(SWITCH)) return;
  try {
    localStorage.setItem(STORAGE_KEY, target.checked ? "on" : "off");
  } catch {
    // The switch springs back.
  }
  updateSwitch();
});
document.addEventListener("htmx:after:swap", updateSwitch);
updateSwitch();
