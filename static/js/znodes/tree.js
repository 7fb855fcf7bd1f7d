// Keyboard navigation in the tree of znodes, as defined by WAI-ARIA. The selection follows the focus.
import { announce, hasModifier, opensElsewhere } from "../lib/dom.js";

const ROW = '[role="treeitem"]';
const TAB_STOP = '[role="treeitem"][tabindex="0"]';
const SELECTED = '[aria-selected="true"]';
const TYPING_TIMEOUT_MS = 600;
const MAX_ROWS = 5000;
const ROWS_PER_BRANCH = 200;
const LOAD_FAILURE = "The children couldn't be loaded";

const tree = document.getElementById("tree");
let typedText = "";
let typedAt = 0;
// Whether the last entry of the history was made by moving the focus.
let isWalking = false;
// Where "Show more" stood, while the loaded rows replace it.
let replacedEntry = null;

const getLink = (row) => row.querySelector(".tree__link");
const getGroup = (row) => row.parentElement.querySelector(":scope > [role=group]");
const getParent = (row) => findRowInEntry(row.closest("[role=group]")?.parentElement);
const isExpanded = (row) => row.getAttribute("aria-expanded") === "true";

/** Return the row in a list item, which may be the item itself. */
function findRowInEntry(entry) {
  return entry?.matches(ROW) ? entry : entry?.querySelector(`:scope > ${ROW}`);
}

function findVisibleRows() {
  const rows = [...tree.querySelectorAll(ROW)];
  return rows.filter((row) => !row.closest("[role=group][hidden], [data-filtered], .tree__gone"));
}

/** Return the row of the znode at a URL, if it has been loaded. */
export function findRow(url) {
  const toPath = (href) => decodeURIComponent(new URL(href, location.href).pathname).replace(/\/$/, "");
  const path = toPath(url);
  return [...tree.querySelectorAll(".tree__row")].find((row) => toPath(getLink(row).href) === path);
}

/** Make one row the only tab stop. The links in rows are none. */
function ensureOneTabStop() {
  for (const element of tree.querySelectorAll(`:is(.tree__link, ${ROW}):not([tabindex])`)) element.tabIndex = -1;
  if (tree.querySelector(TAB_STOP)) return;

  const row = tree.querySelector(SELECTED) ?? tree.querySelector(ROW);
  if (row) row.tabIndex = 0;
}

function focusRow(row) {
  if (!row) return;

  const previous = tree.querySelector(TAB_STOP);
  if (previous) previous.tabIndex = -1;
  row.tabIndex = 0;
  row.focus({ preventScroll: true });
  row.scrollIntoView({ block: "nearest", inline: "nearest" });
}

/** Its children are loaded the first time. Errors are shown as a row. */
export async function expandRow(row) {
  if (row.getAttribute("aria-expanded") !== "false" || row.ariaBusy === "true") return;
  if (!getGroup(row) && !(await fetchChildren(row))) return;
  getGroup(row).hidden = false;
  row.setAttribute("aria-expanded", "true");
}

/** Returns whether there is something to show. */
async function fetchChildren(row) {
  const group = document.createElement("ul");
  group.setAttribute("role", "group");
  group.hidden = true;
  row.after(group);

  row.ariaBusy = "true";
  const url = `${getLink(row).getAttribute("href")}?tree=more`;
  await htmx.ajax("GET", url, { source: group, target: group, swap: "innerHTML", push: "false" });
  row.ariaBusy = null;
  if (group.childElementCount > 0) return true;

  group.remove();
  if ("failed" in group.dataset) announce(LOAD_FAILURE);
  else row.removeAttribute("aria-expanded");
  return false;
}

/** A response or a push shows that the connection is back. Other announcements stay. */
function withdrawLoadFailure() {
  if (document.getElementById("announcer").textContent === LOAD_FAILURE) announce("");
}

function collapseRow(row) {
  const group = getGroup(row);
  if (group.contains(document.activeElement)) focusRow(row);
  row.setAttribute("aria-expanded", "false");

  // After an error, the children are loaded again next time.
  if (group.querySelector(":scope > [data-status]")) group.remove();
  else group.hidden = true;
}

function toggleRow(row) {
  if (isExpanded(row)) collapseRow(row);
  else expandRow(row);
}

function expandSiblings(row) {
  const freeRows = MAX_ROWS - tree.querySelectorAll(ROW).length;
  const maxBranches = Math.max(0, Math.floor(freeRows / ROWS_PER_BRANCH));
  const entries = [...row.closest("li").parentElement.children].slice(0, maxBranches);
  entries.map(findRowInEntry).filter(Boolean).forEach(expandRow);
}

function clearSelection() {
  const previous = tree.querySelector(SELECTED);
  if (!previous) return;
  previous.setAttribute("aria-selected", "false");
  getLink(previous).removeAttribute("aria-current");
}

function selectRow(row) {
  clearSelection();
  row.setAttribute("aria-selected", "true");
  getLink(row).setAttribute("aria-current", "page");
}

export function loadZnode(url, historyOptions) {
  return htmx.ajax("GET", url, { source: "#node", target: "#node", swap: "innerHTML show:none", ...historyOptions });
}

/** Return the query that keeps the chosen tab. The holder's isn't kept, because it asks all servers about each znode. */
function getTabQuery() {
  const tab = new URLSearchParams(location.search).get("tab");
  return tab && tab !== "holder" ? `?${new URLSearchParams({ tab })}` : "";
}

/** Successive steps share an entry of the history, so that Back returns to where they began. */
function showZnode(row, { isStep }) {
  const continuesWalk = isStep || row.ariaSelected === "true";
  const historyOptions = isWalking && continuesWalk ? { push: "false", replace: "true" } : { push: "true" };
  isWalking = isStep;
  selectRow(row);
  loadZnode(getLink(row).getAttribute("href") + (continuesWalk ? getTabQuery() : ""), historyOptions);
}

/** Show why a URL has no znode in the pane, and leave the tree as it is. */
export async function showMissingZnode(url) {
  isWalking = false;
  await loadZnode(url, { push: "true" });
  if (!findRow(location.href)) clearSelection();
}

/** Focus a row, and show its znode if it has one. */
export function moveTo(row) {
  focusRow(row);
  if (row?.matches('.tree__row[aria-selected="false"]')) showZnode(row, { isStep: true });
}

function moveToAdjacentRow(row, step) {
  const rows = findVisibleRows();
  moveTo(rows[rows.indexOf(row) + step]);
}

/** Move by as many rows as the tree shows at once, or to its end. `direction` is 1 or -1. */
function moveByPage(row, direction) {
  const rows = findVisibleRows();
  const rowsPerPage = Math.max(1, Math.floor(tree.parentElement.clientHeight / row.offsetHeight) - 1);
  const index = rows.indexOf(row) + direction * rowsPerPage;
  moveTo(rows[Math.max(0, Math.min(index, rows.length - 1))]);
}

function moveToFirstChild(parent) {
  moveTo(findVisibleRows().find((row) => getGroup(parent).contains(row)));
}

/** Move to the next row whose name starts with the typed text, starting after `currentRow` and wrapping around. */
function moveToTypedName(currentRow, letter) {
  const now = performance.now();
  typedText = now - typedAt < TYPING_TIMEOUT_MS ? typedText + letter : letter;
  typedAt = now;

  const rows = findVisibleRows();
  const start = rows.indexOf(currentRow) + (typedText.length === 1 ? 1 : 0);
  const candidates = [...rows.slice(start), ...rows.slice(0, start)];
  const prefix = typedText.toLowerCase();
  moveTo(candidates.find((row) => (getLink(row) ?? row).textContent.toLowerCase().startsWith(prefix)));
}

const ACTIONS = {
  ArrowDown: (row) => moveToAdjacentRow(row, 1),
  ArrowUp: (row) => moveToAdjacentRow(row, -1),
  ArrowRight: (row) => (isExpanded(row) ? moveToFirstChild(row) : expandRow(row)),
  ArrowLeft: (row) => (isExpanded(row) ? collapseRow(row) : moveTo(getParent(row))),
  PageDown: (row) => moveByPage(row, 1),
  PageUp: (row) => moveByPage(row, -1),
  Home: () => moveTo(findVisibleRows()[0]),
  End: () => moveTo(findVisibleRows().at(-1)),
  Enter: (row) => getLink(row)?.click(),
  " ": (row) => getLink(row)?.click(),
  "*": expandSiblings,
};

/** While nothing has the focus, the arrows belong to the tree, unless they are needed to scroll the page. */
function takeArrowKey(event) {
  const pageScrolls = document.documentElement.scrollHeight > innerHeight;
  if (event.target !== document.body || !event.key.startsWith("Arrow") || event.shiftKey || pageScrolls) return;

  const row = tree.querySelector(TAB_STOP);
  focusRow(row);
  ACTIONS[event.key](row);
  event.preventDefault();
}

/** This scrolls only the tree, not the page. */
function scrollToSelectedRow() {
  const row = tree.querySelector(`.tree__row${SELECTED}`);
  if (!row) return;

  const frame = tree.parentElement;
  const rowBox = row.getBoundingClientRect();
  const frameBox = frame.getBoundingClientRect();
  const pixelsBelow = rowBox.bottom - frameBox.top - frame.clientHeight;
  const pixelsBeside = rowBox.right - frameBox.left - frame.clientWidth;
  if (pixelsBelow > 0) frame.scrollTop = pixelsBelow + frame.clientHeight / 3;
  if (pixelsBeside > 0) frame.scrollLeft = pixelsBeside + 4;
}

document.addEventListener("keydown", (event) => {
  if (hasModifier(event)) return;
  if (!event.target.closest?.("#tree")) return takeArrowKey(event);

  const row = event.target.closest(ROW);
  if (!row) return;
  if (ACTIONS[event.key]) ACTIONS[event.key](row);
  else if (event.key.length === 1 && event.key !== "/") moveToTypedName(row, event.key);
  else return;
  event.preventDefault();
});

document.addEventListener("click", (event) => {
  const row = event.target.closest?.(`#tree ${ROW}`);
  if (!row) return;
  if (event.target.closest(".tree__toggle")) return toggleRow(row);
  if (!row.matches(".tree__row") || opensElsewhere(event)) return;

  event.preventDefault();
  showZnode(row, { isStep: false });
  focusRow(row);
  expandRow(row);
});

// Another view of the data, for example, has its own entry in the history.
document.addEventListener("htmx:before:request", ({ target }) => {
  if (target.closest?.("#node-shown")) isWalking = false;
});

document.addEventListener("htmx:error", ({ target }) => {
  if (target.matches?.("#tree [role=group]")) target.dataset.failed = "";
});

document.addEventListener("htmx:after:swap", withdrawLoadFailure);

// "Show more" is replaced by the loaded rows. The first of them gets the focus.
document.addEventListener("htmx:before:swap", (event) => {
  const entry = event.detail?.ctx?.target;
  if (!entry?.classList?.contains("tree__more")) return;

  const group = entry.parentElement;
  const hadFocus = entry.contains(document.activeElement) || entry.tabIndex === 0;
  replacedEntry = { group, index: [...group.children].indexOf(entry), hadFocus };
});
document.addEventListener("htmx:after:swap", () => {
  if (replacedEntry?.hadFocus) focusRow(findRowInEntry(replacedEntry.group.children[replacedEntry.index]));
  replacedEntry = null;
  ensureOneTabStop();
});

// Back and Forward load only the znode, so that the tree stays as it is.
document.addEventListener("htmx:before:history:restore", ({ detail }) => {
  isWalking = false;
  const row = findRow(location.href);
  if (!row) return location.reload();

  selectRow(row);
  for (let parent = getParent(row); parent; parent = getParent(parent)) expandRow(parent);
  loadZnode(detail.path, { push: "false" });
});

// Rows have been added or removed. The selected znode may have been deleted and created again.
new MutationObserver(() => {
  const row = tree.querySelector(SELECTED) ? null : findRow(location.href);
  if (row) selectRow(row);
  ensureOneTabStop();
}).observe(tree, { subtree: true, childList: true });

ensureOneTabStop();
scrollToSelectedRow();
