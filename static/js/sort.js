// [data-sorted], [data-sorted="descending"]: keeps the children sorted by data-sort, as the server sorts them. While
// the pointer or the focus is among them, they stay where they are, so that nobody clicks the wrong one: new rows come
// last, and those that have gone keep their place. [data-sort-again] sorts them at once.
import { animateMove } from "./lib/motion.js";

// By the id of each list: its rows as they were last sorted, with their ids and keys.
const lastOrders = new Map();

const findLists = () => document.querySelectorAll("[data-sorted]");
const findRows = (list) => [...list.querySelectorAll(":scope > [data-sort]:not([inert])")];
const findPlaceholders = (list) => list.querySelectorAll(":scope > [inert]");
const findSortButton = (list) => document.querySelector(`[data-sort-again="${CSS.escape(list.id)}"]`);

/** Only a list with a button can be held: without one, nothing would say that it's out of date. */
function isHeld(list) {
  return findSortButton(list) && (list.matches(":hover") || list.contains(document.activeElement));
}

function sortList(list) {
  for (const placeholder of findPlaceholders(list)) placeholder.remove();

  const rows = findRows(list);
  const sign = list.dataset.sorted === "descending" ? -1 : 1;
  const sorted = rows.toSorted((a, b) => (a.dataset.sort < b.dataset.sort ? -sign : sign));
  lastOrders.set(list.id, sorted.map((row) => ({ id: row.id, key: row.dataset.sort, row })));

  if (sorted.some((row, index) => row !== rows[index])) animateMove(rows, () => arrangeRows(list, sorted));
  updateSortButton(list, 0);
}

function restoreLastOrder(list) {
  const unplaced = new Map(findRows(list).map((row) => [row.id, row]));
  const rows = [];
  let changeCount = 0;
  for (const last of lastOrders.get(list.id)) {
    const row = unplaced.get(last.id);
    unplaced.delete(last.id);
    rows.push(row ?? toPlaceholder(last.row));
    if (row?.dataset.sort !== last.key) changeCount += 1;
  }

  for (const placeholder of findPlaceholders(list)) {
    if (!rows.includes(placeholder)) placeholder.remove();
  }
  arrangeRows(list, [...rows, ...unplaced.values()]);
  updateSortButton(list, changeCount + unplaced.size);
}

function toPlaceholder(removedRow) {
  removedRow.inert = true;
  // A row with this id may come back.
  removedRow.removeAttribute("id");
  return removedRow;
}

function arrangeRows(list, rows) {
  let previous = null;
  for (const row of rows) {
    if (row.parentNode !== list || row.previousElementSibling !== previous) moveAfter(list, row, previous);
    previous = row;
  }
}

function moveAfter(list, row, previous) {
  const next = previous ? previous.nextSibling : list.firstChild;
  // moveBefore keeps the focus.
  if (list.moveBefore && row.isConnected) list.moveBefore(row, next);
  else list.insertBefore(row, next);
}

function updateSortButton(list, changeCount) {
  const button = findSortButton(list);
  if (!button) return;
  button.hidden = !changeCount;
  button.textContent = `${changeCount} ${changeCount === 1 ? "row" : "rows"} changed: re-sort`;
}

function updateLists() {
  for (const list of findLists()) {
    if (lastOrders.has(list.id) && isHeld(list)) restoreLastOrder(list);
    else sortList(list);
  }
}

function sortReleasedLists() {
  for (const list of findLists()) {
    if (findSortButton(list)?.hidden === false && !isHeld(list)) sortList(list);
  }
}

document.addEventListener("htmx:after:swap", updateLists);
document.addEventListener("pointerover", sortReleasedLists);
document.addEventListener("focusin", sortReleasedLists);
document.addEventListener("click", (event) => {
  const button = event.target.closest?.("[data-sort-again]");
  if (button) sortList(document.getElementById(button.dataset.sortAgain));
});
updateLists();
