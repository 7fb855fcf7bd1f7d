// Keeps the expanded branches of the tree current: names them in the URL of #tree-socket, and merges the rows that
// zkdash then pushes into #tree-news (see zkdash/features/znodes/tree.py).
import { setText } from "../lib/dom.js";

const PAGE_SIZE = 200;
const MAX_BRANCHES = 50;
const MAX_ROWS_PER_BRANCH = 1000;
const MAX_URL_LENGTH = 7000;
const DEBOUNCE_MS = 200;
// How long new and deleted znodes are marked.
const MARK_MS = 4000;
// In a busy queue, more would push the existing rows out of sight.
const MAX_DELETED_PER_BRANCH = 5;

const tree = document.getElementById("tree");
const socket = document.getElementById("tree-socket");
let subscribedUrl = "";
let subscribeTimer = 0;

// An entry is a znode's <li>, with its row and the group of its children.
const getRow = (entry) => entry.querySelector(":scope > .tree__row") ?? entry;
const getGroup = (entry) => entry.querySelector(":scope > [role=group]");

function getChildren(entry) {
  const children = [...getGroup(entry)?.children ?? []];
  return children.filter((child) => !child.matches(".tree__gone, .tree__found"));
}

/** Return the path of an entry's znode, encoded as in URLs; undefined for entries such as "Show more". */
function getPath(entry) {
  const link = entry.querySelector(":scope > .tree__row > .tree__link");
  return link?.getAttribute("href").slice(tree.dataset.root.length);
}

/** Return the entries whose children are shown, the selected one first. A selected leaf opens when it gets a child. */
function findOpenEntries() {
  const rows = [...tree.querySelectorAll('[aria-expanded="true"]')];
  const entries = rows.filter((row) => !row.closest("[hidden]")).map((row) => row.parentElement);

  const selected = tree.querySelector('[aria-selected="true"]')?.parentElement;
  if (!selected) return entries;
  const isCollapsed = getRow(selected).hasAttribute("aria-expanded") && !entries.includes(selected);
  if (isCollapsed) return entries;
  return [selected, ...entries.filter((entry) => entry !== selected)];
}

/** Return which children of an entry are shown, as "SIZE,FIRST/PATH". */
function describeBranch(entry) {
  const children = getChildren(entry);
  const paths = children.map(getPath).filter(Boolean);
  const size = Math.max(1, Math.ceil(paths.length / PAGE_SIZE)) * PAGE_SIZE;
  const hasEarlier = paths.length > 0 && !getPath(children[0]);
  const firstName = hasEarlier ? paths[0].split("/").at(-1) : "";
  return `${size},${firstName}${getPath(entry)}`;
}

function buildSocketUrl(branches) {
  const query = new URLSearchParams(branches.toSorted().map((branch) => ["branch", branch]));
  return `${socket.dataset.url}?${new URLSearchParams({ page: `${socket.dataset.page}?${query}` })}`;
}

/** Say below the tree if open branches aren't live, and why. */
function reportLimit() {
  const rows = findOpenEntries().map(getRow);
  const count = rows.filter((row) => row.matches('[data-not-live][aria-expanded="true"]')).length;
  const note = document.getElementById("tree-limit");
  note.hidden = count === 0;
  if (count === 0) return;

  const problem = count === 1 ? "1 open branch isn't live." : `${count} open branches aren't live.`;
  const limits = `zkdash watches up to ${MAX_BRANCHES} branches (fewer with long paths), `
    + "each with up to 10,000 children and 1,000 visible rows.";
  setText(note, `${problem} ${limits}`);
}

function canAddBranch(branches, branch) {
  const rowCount = parseInt(branch, 10);
  if (branches.length >= MAX_BRANCHES || rowCount > MAX_ROWS_PER_BRANCH) return false;
  return buildSocketUrl([...branches, branch]).length <= MAX_URL_LENGTH;
}

/** Ask for the updates of as many open branches as possible, and mark the others. */
function subscribe() {
  const branches = [];
  for (const entry of findOpenEntries()) {
    const branch = describeBranch(entry);
    if (canAddBranch(branches, branch)) branches.push(branch);
    else getRow(entry).dataset.notLive = "";
  }
  reportLimit();

  const url = buildSocketUrl(branches);
  if (url === subscribedUrl) return;
  subscribedUrl = url;
  socket.setAttribute("hx-ws:connect", url);
  htmx.process(socket, true);
}

/** Remove an element. If it has the focus, `row` gets it. */
function removeKeepingFocus(element, row) {
  if (element.contains(document.activeElement)) {
    row.tabIndex = 0;
    row.focus({ preventScroll: true });
  }
  element.remove();
}

function removeChildren(entry) {
  if (getGroup(entry)) removeKeepingFocus(getGroup(entry), getRow(entry));
  getRow(entry).removeAttribute("aria-expanded");
}

/** Update what a row shows of its znode, but leave expanded children as they are. */
function updateRow(entry, newEntry) {
  const row = getRow(entry);
  const newRow = getRow(newEntry);
  for (const name of ["aria-setsize", "aria-posinset", "aria-description"]) {
    if (newRow.hasAttribute(name)) row.setAttribute(name, newRow.getAttribute(name));
  }

  const hasChildren = newRow.hasAttribute("aria-expanded");
  if (!hasChildren && row.ariaBusy !== "true") removeChildren(entry);
  if (hasChildren && !row.hasAttribute("aria-expanded")) row.setAttribute("aria-expanded", "false");

  row.querySelectorAll(":scope > :is(.tree__marks, .tree__count)").forEach((mark) => mark.remove());
  row.append(...newRow.querySelectorAll(":scope > :is(.tree__marks, .tree__count)"));
}

function markAsNew(entry) {
  entry.classList.add("tree__new");
  setTimeout(() => entry.classList.remove("tree__new"), MARK_MS);
}

/** Keep the place of a deleted znode for a moment, with its name struck through. */
function markAsDeleted(entry) {
  if (entry.parentElement.querySelectorAll(":scope > .tree__gone").length >= MAX_DELETED_PER_BRANCH) return;

  const gone = document.createElement("li");
  Object.assign(gone, { className: "tree__gone", role: "none", ariaHidden: "true" });
  gone.dataset.name = entry.querySelector(".tree__link").textContent;
  entry.before(gone);
  setTimeout(() => gone.remove(), MARK_MS);
}

/** Give an entry these children. Those that it already has stay, with their focus and their own children. */
function mergeChildren(entry, newChildren) {
  if (!newChildren.length) return removeChildren(entry);
  if (!getGroup(entry)) {
    entry.append(Object.assign(document.createElement("ul"), { role: "group" }));
    getRow(entry).setAttribute("aria-expanded", "true");
  }

  const oldChildren = getChildren(entry);
  const children = reuseOldChildren(oldChildren, newChildren);
  // Beside "Show more", rows may have moved from or to another page.
  const isCompleteList = [...oldChildren, ...children].every(getPath);

  const remaining = new Set(children);
  for (const child of oldChildren.filter((old) => !remaining.has(old))) {
    if (isCompleteList) markAsDeleted(child);
    removeKeepingFocus(child, getRow(entry));
  }
  if (isCompleteList) children.filter((child) => !child.isConnected).forEach(markAsNew);
  arrangeChildren(entry, children);
}

function getKey(child) {
  return getPath(child) ?? child.querySelector("a")?.getAttribute("hx-get") + child.textContent;
}

function reuseOldChildren(oldChildren, newChildren) {
  const oldByKey = new Map(oldChildren.map((child) => [getKey(child), child]));
  return newChildren.map((newChild) => {
    const oldChild = oldByKey.get(getKey(newChild));
    if (oldChild && getPath(oldChild)) updateRow(oldChild, newChild);
    return oldChild ?? newChild;
  });
}

/** Children that are in the right place aren't moved, because that would take their focus. */
function arrangeChildren(entry, children) {
  const group = getGroup(entry);
  const unvisited = getChildren(entry);
  for (const child of children) {
    const index = unvisited.indexOf(child);
    if (index >= 0) unvisited.splice(index, 1);
    if (index !== 0) group.insertBefore(child, unvisited[0] ?? null);
  }
}

function applyNews() {
  const lists = document.querySelectorAll("#tree-news > :not([data-taken])");
  if (!lists.length) return;
  const entries = new Map(findOpenEntries().map((entry) => [describeBranch(entry), entry]));
  for (const list of lists) {
    const children = [...list.children];
    // Don't keep hundreds of hidden rows on the page.
    list.replaceChildren();
    list.dataset.taken = "";

    const entry = entries.get(list.dataset.branch);
    if (!entry) {
      // It has just been collapsed. If it's expanded again, it needs these rows.
      subscribedUrl = "";
      continue;
    }
    getRow(entry).toggleAttribute("data-not-live", "notLive" in list.dataset);
    if (!("notLive" in list.dataset)) mergeChildren(entry, children);
  }
  reportLimit();
  tree.dispatchEvent(new CustomEvent("zkdash:rows"));
}

new MutationObserver(() => {
  clearTimeout(subscribeTimer);
  subscribeTimer = setTimeout(subscribe, DEBOUNCE_MS);
}).observe(tree, { subtree: true, childList: true, attributeFilter: ["aria-expanded", "aria-selected"] });
document.addEventListener("htmx:after:swap", applyNews);
subscribe();
