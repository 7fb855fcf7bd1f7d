// Keeps the expanded branches of the tree current: names them in the URL of #tree-socket, and merges the rows that
// zkdash then pushes into #tree-news (see zkdash/features/znodes/tree.py).
const PAGE_SIZE = 200;
const MAX_BRANCHES = 50;
const MAX_ROWS_PER_BRANCH = 1000;
const MAX_URL_LENGTH = 7000;
const DEBOUNCE_MS = 200;
const MARK_MS = 4000; // how long new and deleted znodes are marked

const tree = document.getElementById("tree");
const socket = document.getElementById("tree-socket");
let subscribedUrl = "";
let timer = 0;

const rowOf = (entry) => entry.querySelector(":scope > .tree__row") ?? entry;
const groupOf = (entry) => entry.querySelector(":scope > [role=group]");
const childrenOf = (entry) => [...groupOf(entry)?.children ?? []].filter((child) => !child.matches(".tree__gone"));
/** Return the path of an entry's znode, encoded as in URLs; undefined for entries such as "Show more". */
const pathOf = (entry) => entry.querySelector(":scope > .tree__row > .tree__link")?.getAttribute("href").slice(tree.dataset.root.length);

/** Return the entries whose children are shown. The selected one comes first. If it's a leaf, it opens when it gets a child. */
function openEntries() {
  const rows = tree.querySelectorAll('[aria-expanded="true"]');
  const entries = [...rows].filter((row) => !row.closest("[hidden]")).map((row) => row.parentElement);
  const selected = tree.querySelector('[aria-selected="true"]')?.parentElement;
  if (!selected || (rowOf(selected).hasAttribute("aria-expanded") && !entries.includes(selected))) return entries;
  return [selected, ...entries.filter((entry) => entry !== selected)];
}

/** Return which children of an entry are shown, as "SIZE,FIRST/PATH". */
function branchOf(entry) {
  const children = childrenOf(entry);
  const paths = children.map(pathOf).filter(Boolean);
  const size = Math.max(1, Math.ceil(paths.length / PAGE_SIZE)) * PAGE_SIZE;
  const hasEarlier = paths.length > 0 && !pathOf(children[0]);
  return `${size},${hasEarlier ? paths[0].split("/").at(-1) : ""}${pathOf(entry)}`;
}

function urlOf(branches) {
  const query = new URLSearchParams(branches.toSorted().map((branch) => ["branch", branch]));
  return `${socket.dataset.url}?${new URLSearchParams({ page: `${socket.dataset.page}?${query}` })}`;
}

/** Say below the tree if open branches aren't live, and why. */
function reportLimit() {
  const count = openEntries().filter((entry) => rowOf(entry).matches('[data-not-live][aria-expanded="true"]')).length;
  const words = `${count} open ${count === 1 ? "branch isn't" : "branches aren't"} live. zkdash watches up to ${MAX_BRANCHES} branches (fewer with long paths), `
    + "each with up to 10,000 children, of which 1,000 are shown.";
  const note = document.getElementById("tree-limit");
  note.hidden = count === 0;
  if (count > 0 && note.textContent !== words) note.textContent = words;
}

/** Ask for the updates of as many open branches as possible, and mark the others. */
function subscribe() {
  const branches = [];
  for (const entry of openEntries()) {
    const branch = branchOf(entry);
    const fits = branches.length < MAX_BRANCHES && parseInt(branch, 10) <= MAX_ROWS_PER_BRANCH && urlOf([...branches, branch]).length <= MAX_URL_LENGTH;
    if (fits) branches.push(branch);
    else rowOf(entry).dataset.notLive = "";
  }
  reportLimit();
  const url = urlOf(branches);
  if (url === subscribedUrl) return;
  subscribedUrl = url;
  socket.setAttribute("hx-ws:connect", url);
  htmx.process(socket, true);
}

/** Remove an element. If it has the focus, `row` gets it. */
function remove(element, row) {
  if (element.contains(document.activeElement)) {
    row.tabIndex = 0;
    row.focus({ preventScroll: true });
  }
  element.remove();
}

function removeChildren(entry) {
  if (groupOf(entry)) remove(groupOf(entry), rowOf(entry));
  rowOf(entry).removeAttribute("aria-expanded");
}

/** Update what a row shows of its znode, but leave expanded children as they are. */
function renew(entry, news) {
  const [row, newRow] = [rowOf(entry), rowOf(news)];
  for (const name of ["aria-setsize", "aria-posinset", "aria-description"]) {
    if (newRow.hasAttribute(name)) row.setAttribute(name, newRow.getAttribute(name));
  }
  if (!newRow.hasAttribute("aria-expanded") && row.ariaBusy !== "true") removeChildren(entry);
  if (newRow.hasAttribute("aria-expanded") && !row.hasAttribute("aria-expanded")) row.setAttribute("aria-expanded", "false");
  row.querySelectorAll(":scope > :is(.tree__marks, .tree__count)").forEach((mark) => mark.remove());
  row.append(...newRow.querySelectorAll(":scope > :is(.tree__marks, .tree__count)"));
}

function markAsNew(entry) {
  entry.classList.add("tree__new");
  setTimeout(() => entry.classList.remove("tree__new"), MARK_MS);
}

/** Keep the place of a deleted znode for a moment, with its name struck through. */
function markAsDeleted(entry) {
  const gone = Object.assign(document.createElement("li"), { className: "tree__gone", role: "none", ariaHidden: "true" });
  gone.dataset.name = entry.querySelector(".tree__link").textContent;
  entry.before(gone);
  setTimeout(() => gone.remove(), MARK_MS);
}

/** Give an entry these children. Those that it already has stay, with their focus and their own children. */
function merge(entry, newChildren) {
  if (!newChildren.length) return removeChildren(entry);
  if (!groupOf(entry)) {
    entry.append(Object.assign(document.createElement("ul"), { role: "group" }));
    rowOf(entry).setAttribute("aria-expanded", "true");
  }
  const group = groupOf(entry);
  const keyOf = (child) => pathOf(child) ?? child.querySelector("a")?.getAttribute("hx-get") + child.textContent;
  const oldChildren = new Map(childrenOf(entry).map((child) => [keyOf(child), child]));
  const children = newChildren.map((news) => {
    const old = oldChildren.get(keyOf(news));
    if (old && pathOf(old)) renew(old, news);
    return old ?? news;
  });

  const wanted = new Set(children);
  const isWhole = [...oldChildren.values(), ...children].every(pathOf); // otherwise, rows may have moved from or to another page
  for (const child of childrenOf(entry).filter((old) => !wanted.has(old))) {
    if (isWhole) markAsDeleted(child);
    remove(child, rowOf(entry));
  }
  const kept = childrenOf(entry);
  for (const child of children) {
    if (isWhole && !child.isConnected) markAsNew(child);
    if (kept.includes(child) && child !== kept[0]) kept.splice(kept.indexOf(child), 1);
    if (child === kept[0]) kept.shift();
    else group.insertBefore(child, kept[0] ?? null);
  }
}

function takeNews() {
  const lists = document.querySelectorAll("#tree-news > :not([data-taken])");
  if (!lists.length) return;
  const entries = new Map(openEntries().map((entry) => [branchOf(entry), entry]));
  for (const list of lists) {
    const children = [...list.children];
    list.replaceChildren(); // don't keep hundreds of hidden rows on the page
    list.dataset.taken = "";
    const entry = entries.get(list.dataset.branch);
    if (!entry) {
      subscribedUrl = ""; // it has just been collapsed. If it's expanded again, it needs these rows
      continue;
    }
    rowOf(entry).toggleAttribute("data-not-live", "notLive" in list.dataset);
    if (!("notLive" in list.dataset)) merge(entry, children);
  }
  reportLimit();
  tree.dispatchEvent(new CustomEvent("zkdash:rows"));
}

new MutationObserver(() => {
  clearTimeout(timer);
  timer = setTimeout(subscribe, DEBOUNCE_MS);
}).observe(tree, { subtree: true, childList: true, attributeFilter: ["aria-expanded", "aria-selected"] });
document.addEventListener("htmx:after:swap", takeNews);
subscribe();
