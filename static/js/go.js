// The box "Go to" and the list of keyboard shortcuts. The script of the Share dialog is loaded when it's opened.
import { hasModifier, opensElsewhere, setText } from "./lib/dom.js";

const SHORTCUTS_LINK = "[data-shortcuts]";
const dialog = document.getElementById("go");
const input = document.getElementById("go-q");
const switchField = document.getElementById("go-switch");
const hits = document.getElementById("go-hits");
const shortcutsDialog = document.getElementById("keys");
const shortcuts = document.getElementById("keys-list");
// What to do with the first hit, if Enter or the down arrow was pressed before the hits had arrived.
let pendingAction = null;

const findLinks = () => [...hits.querySelectorAll(".goal")];
const areHitsCurrent = () => hits.firstElementChild?.dataset.q === input.value.trim();

/** Open the box. With the URL of a cluster's page, it lists the same page of every cluster. */
export function openGo(switchFrom = "") {
  pendingAction = null;
  if (switchFrom !== switchField.value) {
    input.value = "";
    hits.replaceChildren();
  }
  switchField.value = switchFrom;
  input.placeholder = switchFrom ? "Switch to a cluster" : input.labels[0].textContent;

  if (!dialog.open) dialog.showModal();
  input.select();
  // Somebody may open it before the page has loaded.
  htmx.process(dialog);
  input.dispatchEvent(new CustomEvent("zkdash:go"));
}

export async function openShortcuts() {
  if (shortcutsDialog.open) return;
  if (!shortcuts.firstElementChild) {
    const { href } = document.querySelector(SHORTCUTS_LINK);
    await htmx.ajax("GET", href, { target: shortcuts, swap: "innerHTML show:none", push: "false" });
  }
  if (!shortcuts.firstElementChild) return;

  shortcutsDialog.showModal();
  shortcuts.focus();
}

function openFirstHit() {
  findLinks()[0]?.click();
}

function focusFirstHit() {
  findLinks()[0]?.focus();
}

function openDialogOnClick(event) {
  const opener = event.target.closest?.(`[data-go], [data-switch], [data-opens-share], ${SHORTCUTS_LINK}`);
  if (!opener || opensElsewhere(event)) return;

  event.preventDefault();
  if (opener.matches("[data-go]")) {
    openGo();
  } else if (opener.matches("[data-switch]")) {
    const basePath = opener.dataset.switch;
    openGo(location.pathname.slice(basePath.length) + location.search);
  } else if (opener.matches("[data-opens-share]")) {
    const url = opener.href;
    import("./sharing/dialog.js").then(({ openForm }) => openForm(url), () => location.assign(url));
  } else {
    openShortcuts();
  }
}

function closeDialogOnClick({ target, ctrlKey, metaKey }) {
  const isBackdrop = target === dialog || target === shortcutsDialog;
  if (isBackdrop || target.closest?.("[data-close]")) {
    target.closest("dialog").close();
  } else if (target.closest?.(".goal") && dialog.open && !ctrlKey && !metaKey) {
    // The link may lead to a place on this page.
    dialog.close();
  }
}

function handleKey(event) {
  const links = findLinks();
  const index = links.indexOf(document.activeElement);

  if (event.key === "ArrowDown" && !areHitsCurrent()) {
    pendingAction ??= focusFirstHit;
  } else if (event.key === "ArrowDown") {
    (links[index + 1] ?? links.at(-1))?.focus();
  } else if (event.key === "ArrowUp") {
    (links[index - 1] ?? input).focus();
  } else if (event.key === "Escape") {
    // The browser would only clear the search field.
    dialog.close();
  } else {
    const continuesTyping = index >= 0 && event.key.length === 1 && !hasModifier(event);
    if (continuesTyping) input.focus();
    return;
  }
  event.preventDefault();
}

document.addEventListener("click", openDialogOnClick);
document.addEventListener("click", closeDialogOnClick);
dialog.addEventListener("keydown", handleKey);
input.addEventListener("input", () => { pendingAction = null; });

dialog.querySelector("form").addEventListener("submit", (event) => {
  event.preventDefault();
  if (areHitsCurrent()) openFirstHit();
  else pendingAction = openFirstHit;
});

document.addEventListener("htmx:after:swap", () => {
  if (!dialog.open || !areHitsCurrent()) return;

  delete hits.dataset.local;
  const count = Number(hits.firstElementChild.dataset.found);
  setText(document.getElementById("go-said"), count ? `${count} found` : "No matches");
  pendingAction?.();
  pendingAction = null;
});

for (const failure of ["htmx:error", "htmx:response:error"]) {
  input.addEventListener(failure, ({ detail: { error } }) => {
    pendingAction = null;
    hits.replaceChildren();
    hits.dataset.local = "failed";
    hits.dataset.reason = error?.name === "NoResponse" ? error.message : "The search failed.";
  });
}
