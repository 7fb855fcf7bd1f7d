// Keeps the expanded branches of the tree current: names them in the URL of #tree-socket, and merges the rows that
// zkdash then pushes into #tree-news (see zkdash/features/znodes/tree.py).
const PAGE_SIZE = 200;
const MAX_BRANCHES = 50;
const MAX_ROWS_PER_BRANCH = 1000;
const MAX_URL_LENGTH = 7000;
const DEBOUNCE_MS = 200;

const tree = document.getElementById("tree");
const socket = document.getElementById("tree-socket");
let subscribedUrl = "";
let timer = 0;

const rowOf = (entry) => entry.querySelector(":scope > .tree__row") ?? entry;
const groupOf = (entry) => entry.querySelector(":scope > [role=group]");
/** Return the path of an entry's znode, encoded as in URLs; undefined for entries such as "Show more". */
const pathOf = (entry) => entry.querySelector(":scope > .tree__row > .tree__link")?.getAttribute("href").slice(tree.dataset.root.length);

/** Return the entries whose children are shown. The selected one comes first: it opens when it gets a child. */
function openEntries() {
  const rows = tree.querySelectorAll('[aria-expanded="true"]');
  const entries = [...rows].filter((row) => !row.closest("[hidden]")).map((row) => row.parentElement);
  const selected = tree.querySelector('[aria-selected="true"]')?.parentElement;
  if (!selected || (groupOf(selected) && !entries.includes(selected))) return entries;
  return [selected, ...entries.filter((entry) => entry !== selected)];
}

/** Return which children of an entry are shown, as "SIZE,FIRST/PATH". */
function branchOf(entry) {
  const children = [...groupOf(entry)?.children ?? []];
  const paths = children.map(pathOf).filter(Boolean);
  const size = Math.max(1, Math.ceil(paths.length / PAGE_SIZE)) * PAGE_SIZE;
  const hasEarlier = paths.length > 0 && !pathOf(children[0]);
  return `${size},${hasEarlier ? paths[0].split("/").at(-1) : ""}${pathOf(entry)}`;
}

function urlOf(branches) {
  const query = new URLSearchParams(branches.toSorted().map((branch) => ["branch", branch]));
  return `${socket.dataset.url}?${new URLSearchParams({ page: `${socket.dataset.page}?${query}` })}`;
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

/** Give an entry these children. Those that it already has stay, with their focus and their own children. */
function merge(entry, newChildren) {
  if (!newChildren.length) return removeChildren(entry);
  if (!groupOf(entry)) {
    entry.append(Object.assign(document.createElement("ul"), { role: "group" }));
    rowOf(entry).setAttribute("aria-expanded", "true");
  }
  const group = groupOf(entry);
  const keyOf = (child) => pathOf(child) ?? child.querySelector("a")?.getAttribute("hx-get") + child.textContent;
  const oldChildren = new Map([...group.children].map((child) => [keyOf(child), child]));
  const children = newChildren.map((news) => {
    const old = oldChildren.get(keyOf(news));
    if (old && pathOf(old)) renew(old, news);
    return old ?? news;
  });

  const wanted = new Set(children);
  for (const child of [...group.children]) if (!wanted.has(child)) remove(child, rowOf(entry));
  let next = group.firstElementChild;
  for (const child of children) {
    if (child === next) next = next.nextElementSibling;
    else group.insertBefore(child, next);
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
  tree.dispatchEvent(new CustomEvent("zkdash:rows"));
}

new MutationObserver(() => {
  clearTimeout(timer);
  timer = setTimeout(subscribe, DEBOUNCE_MS);
}).observe(tree, { subtree: true, childList: true, attributeFilter: ["aria-expanded", "aria-selected"] });
document.addEventListener("htmx:after:swap", takeNews);
subscribe();
