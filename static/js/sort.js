// [data-sorted], [data-sorted="descending"]: keeps the children sorted by data-sort, as the server sorts them. While the pointer or the focus is
// among them, they stay where they are, so that nobody clicks the wrong one: new rows come last, and those that have gone
// keep their place. [data-sort-again] sorts them at once.
import { moved } from "./lib/motion.js";

const shown = new Map(); // by the id of each list: its rows as they were last sorted, with their keys
// Only a list with a button can be held: without one, nothing would say that it's out of date.
const isHeld = (list) => buttonOf(list) && (list.matches(":hover") || list.contains(document.activeElement));
const rowsOf = (list) => [...list.querySelectorAll(":scope > [data-sort]:not([inert])")];
const buttonOf = (list) => document.querySelector(`[data-sort-again="${CSS.escape(list.id)}"]`);

function sort(list) {
  for (const gone of list.querySelectorAll(":scope > [inert]")) gone.remove();
  const rows = rowsOf(list);
  const sign = list.dataset.sorted === "descending" ? -1 : 1;
  const sorted = rows.toSorted((a, b) => (a.dataset.sort < b.dataset.sort ? -sign : sign));
  shown.set(list.id, sorted.map((row) => ({ id: row.id, key: row.dataset.sort, row })));
  if (sorted.some((row, index) => row !== rows[index])) moved(rows, () => arrange(list, sorted));
  offer(list, 0);
}

/** Put the rows back in the places that they had, and count what has changed. */
function hold(list) {
  const rows = new Map(rowsOf(list).map((row) => [row.id, row]));
  let changes = 0;
  const places = shown.get(list.id).map(({ id, key, row }) => {
    const now = rows.get(id);
    rows.delete(id);
    if (now?.dataset.sort !== key) changes += 1;
    if (now) return now;
    row.inert = true;
    row.removeAttribute("id"); // it may come back
    return row;
  });
  for (const gone of list.querySelectorAll(":scope > [inert]")) if (!places.includes(gone)) gone.remove();
  arrange(list, [...places, ...rows.values()]);
  offer(list, changes + rows.size);
}

function arrange(list, rows) {
  let previous = null;
  for (const row of rows) {
    if (row.parentNode !== list || row.previousElementSibling !== previous) place(list, row, previous);
    previous = row;
  }
}

function place(list, row, previous) {
  const before = previous ? previous.nextSibling : list.firstChild;
  if (list.moveBefore && row.isConnected) list.moveBefore(row, before); // moveBefore keeps the focus
  else list.insertBefore(row, before);
}

function offer(list, changes) {
  const button = buttonOf(list);
  if (!button) return;
  button.hidden = !changes;
  button.textContent = `${changes} ${changes === 1 ? "row has" : "rows have"} changed: sort again`;
}

function update() {
  for (const list of document.querySelectorAll("[data-sorted]")) {
    if (shown.has(list.id) && isHeld(list)) hold(list);
    else sort(list);
  }
}

function release() {
  for (const list of document.querySelectorAll("[data-sorted]")) {
    if (buttonOf(list)?.hidden === false && !isHeld(list)) sort(list);
  }
}

document.addEventListener("htmx:after:swap", update);
document.addEventListener("pointerover", release);
document.addEventListener("focusin", release);
document.addEventListener("click", (event) => {
  const button = event.target.closest?.("[data-sort-again]");
  if (button) sort(document.getElementById(button.dataset.sortAgain));
});
update();
