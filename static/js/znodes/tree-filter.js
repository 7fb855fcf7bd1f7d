// The field above the tree. Text with a slash is a path, which zkdash completes and opens. Other text filters the rows.
import { setText } from "../lib/dom.js";
import { request } from "../lib/request.js";
import { addMatches, findIncompleteGroups, removeStaleMatches } from "./tree-search.js";
import { moveTo, showMissingZnode } from "./tree.js";

const tree = document.getElementById("tree");
const field = document.getElementById("path");
const note = document.getElementById("tree-found");
const FRAGMENT_PREFIX = "#filter=";
const SEARCH_DELAY_MS = 200;

// How the search among the children that aren't loaded went: "running", "complete", "partial" or "failed".
let searchState = "complete";
let searchTimer = 0;
let runningSearch = null;

const isPath = () => field.value.includes("/");
const getFilterText = () => (isPath() ? "" : field.value.trim().toLowerCase());

function findMatchingRows() {
  const rows = [...tree.querySelectorAll(".tree__row")].filter((row) => !row.closest("[hidden]"));
  const text = getFilterText();
  const hasText = (row) => row.querySelector(".tree__link").textContent.toLowerCase().includes(text);
  return rows.filter((row) => hasText(row) || row.parentElement.dataset.foundBy === text);
}

function searchUnloadedChildrenSoon() {
  clearTimeout(searchTimer);
  runningSearch?.abort();
  runningSearch = null;
  if (getFilterText() && findIncompleteGroups().length > 0) {
    searchTimer = setTimeout(searchUnloadedChildren, SEARCH_DELAY_MS);
  } else {
    searchState = "complete";
  }
}

async function searchUnloadedChildren() {
  runningSearch = new AbortController();
  const { signal } = runningSearch;
  const searches = findIncompleteGroups().map((group) => addMatches(group, getFilterText(), signal));
  const results = await Promise.allSettled(searches);
  if (signal.aborted) return;
  runningSearch = null;

  if (results.some(({ status }) => status === "rejected")) searchState = "failed";
  else searchState = results.every(({ value: isComplete }) => isComplete) ? "complete" : "partial";
  applyFilter();
}

/** Hide all rows but the matches, the way to them, and their children. */
function hideOthers(matches) {
  for (const entry of tree.querySelectorAll("[role=group] > li")) entry.dataset.filtered = "";
  for (const row of matches) {
    for (const child of row.parentElement.querySelectorAll("li")) delete child.dataset.filtered;
    for (let entry = row.parentElement; entry; entry = entry.parentElement.closest("#tree li")) {
      delete entry.dataset.filtered;
    }
  }

  const tabStop = tree.querySelector('[data-filtered] [tabindex="0"], [data-filtered][tabindex="0"]');
  if (!tabStop) return;
  tabStop.tabIndex = -1;
  tree.querySelector(".tree__row").tabIndex = 0;
}

function describeMatches(count) {
  const matches = `${count || "No"} ${count === 1 ? "match" : "matches"}`;
  if (searchState === "running") return "Searching…";
  if (searchState === "failed") return `${matches} in the loaded rows. The others couldn't be searched.`;
  if (searchState === "partial" && count === 0) return "No matches so far. Not all children were searched.";
  if (searchState === "partial") return `At least ${matches} in the open branches.`;
  return `${matches} in the open branches.`;
}

function showMatchCount(count) {
  const [label, link] = note.children;
  setText(label, describeMatches(count));
  if (!link) return; // a team view has no search

  const search = new URL(link.href);
  search.searchParams.set("name", field.value.trim());
  link.href = search;
  link.classList.toggle("button", count === 0 && searchState !== "running");
}

/** Keep the filter in the URL. As a fragment, it changes nothing that zkdash sends. */
function saveFilterInUrl() {
  if (!getFilterText() && !location.hash.startsWith(FRAGMENT_PREFIX)) return;
  const fragment = getFilterText() ? FRAGMENT_PREFIX + encodeURIComponent(field.value.trim()) : "";
  if (fragment === location.hash) return;
  history.replaceState(history.state, "", location.pathname + location.search + fragment);
}

function restoreFilterFromUrl() {
  if (!location.hash.startsWith(FRAGMENT_PREFIX)) return;
  field.value = new URLSearchParams(location.hash.slice(1)).get("filter");
  onFilterChanged();
}

function onFilterChanged() {
  searchState = "running";
  searchUnloadedChildrenSoon();
  applyFilter();
}

/** A path that doesn't exist is reported beside the tree, and stays in the field to be corrected. */
async function openPath(event) {
  event.preventDefault();
  const url = `${field.form.action}?${new URLSearchParams({ path: field.value })}`;
  const response = await request(url, { method: "HEAD" }).catch(() => null);
  if ([400, 404].includes(response?.status)) showMissingZnode(response.url);
  else location.assign(url);
}

function applyFilter() {
  saveFilterInUrl();
  removeStaleMatches(getFilterText() !== "");
  note.hidden = !getFilterText();
  if (!getFilterText()) {
    for (const entry of tree.querySelectorAll("[data-filtered]")) delete entry.dataset.filtered;
    return;
  }
  const matches = findMatchingRows();
  hideOthers(matches);
  showMatchCount(matches.length);
}

field.addEventListener("input", () => {
  if (!isPath()) document.getElementById("path-completions").replaceChildren();
  onFilterChanged();
});
field.addEventListener("htmx:before:request", (event) => {
  if (!isPath()) event.preventDefault();
});
field.addEventListener("keydown", (event) => {
  if (event.key === "Escape") {
    field.value = "";
    onFilterChanged();
    tree.querySelector('[tabindex="0"]').focus();
  } else if (["Enter", "ArrowDown"].includes(event.key) && !isPath() && !event.isComposing) {
    event.preventDefault();
    const row = getFilterText() ? findMatchingRows()[0] : tree.querySelector('[tabindex="0"]');
    if (row) moveTo(row);
    else note.querySelector("a")?.focus(); // The search reads the whole tree, so it takes a second Enter.
  }
});
field.form.addEventListener("submit", openPath);
// Branches have been opened or have changed.
tree.addEventListener("zkdash:rows", () => {
  if (!runningSearch) searchUnloadedChildrenSoon();
});
new MutationObserver(applyFilter)
  .observe(tree, { subtree: true, childList: true, attributeFilter: ["aria-expanded", "aria-selected"] });
document.addEventListener("htmx:after:swap", saveFilterInUrl);
restoreFilterFromUrl();
