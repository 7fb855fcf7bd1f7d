// The timeline: selects rows and filters clusters in place, names the days in the list, and handles its keys.
import { areKeysOff, isAwaitingSecondKey } from "../keys.js";
import { now } from "../lib/clock.js";
import { hasModifier, opensElsewhere } from "../lib/dom.js";
import { changeLiveQuery } from "../live.js";
import { formatTime } from "../time.js";
import "./zoom.js";

const DAY_MS = 86_400_000;
const TYPING_DEBOUNCE_MS = 200;
const LINKS_BY_KEY = { ArrowLeft: "earlier", ArrowRight: "later", "+": "closer", "=": "closer", "-": "wider" };
const STEPS_BY_KEY = { ArrowUp: -1, k: -1, ArrowDown: 1, j: 1 };
let typingTimer = 0;

/** Show another URL of the timeline. */
function showInPlace(url) {
  if (["polling", "gone"].includes(document.documentElement.dataset.live)) return location.assign(url);

  history.replaceState(history.state, "", url.pathname + url.search);
  changeLiveQuery(() => url.search);
}

function selectOutage(link) {
  showInPlace(new URL(link.href));
  // On a phone, it's below the list.
  document.getElementById("explanation").scrollIntoView({ block: "nearest" });
}

function applyFilter() {
  clearTimeout(typingTimer);
  typingTimer = 0;

  const form = document.getElementById("filters");
  const url = new URL(form.action);
  url.search = new URLSearchParams(new FormData(form));
  showInPlace(url);
}

function getDayHeading(row) {
  if (row.matches(".episode--ongoing")) return "Ongoing";
  const day = formatTime(new Date(row.querySelector("time").dateTime), "day");
  if (day === formatTime(now(), "day")) return "Today";
  return day === formatTime(now() - DAY_MS, "day") ? "Yesterday" : day;
}

/** Put a heading on the first row of each day. */
function setDayHeadings() {
  let previousHeading = "";
  for (const row of document.querySelectorAll(".episode")) {
    const heading = getDayHeading(row);
    // The stylesheet shows data-local as the heading. Live updates keep that attribute.
    row.dataset.local = heading === previousHeading ? "" : heading;
    previousHeading = heading;
  }
}

/** Live updates don't change aria-current, so it's derived from the row's class. */
function markSelectedRow() {
  for (const row of document.querySelectorAll(".episode")) {
    row.firstElementChild.ariaCurrent = row.matches(".episode--selected") ? "true" : null;
  }
}

/** Select the outage before or after the focused one. Returns whether there is one. */
function selectAdjacentOutage(focused, step) {
  const isNothingFocused = focused.matches("body, main");
  const row = isNothingFocused ? document.querySelector(".episode--selected") : focused.closest(".episode");
  const adjacentRow = step > 0 ? row?.nextElementSibling : row?.previousElementSibling;
  const link = adjacentRow?.firstElementChild;
  if (!link) return false;

  link.focus();
  showInPlace(new URL(link.href));
  return true;
}

// This runs before keys.js, whose j and k would only move the focus.
document.addEventListener("keydown", (event) => {
  if (hasModifier(event) || event.defaultPrevented || areKeysOff()) return;
  if (event.target.closest("input, textarea, select, dialog, [popover]") || isAwaitingSecondKey()) return;

  const step = STEPS_BY_KEY[event.key];
  if (step && selectAdjacentOutage(event.target, step)) event.preventDefault();
  if (event.key in LINKS_BY_KEY) document.getElementById(LINKS_BY_KEY[event.key])?.click();
}, { capture: true });
document.addEventListener("click", (event) => {
  const link = event.target.closest(".episode__link");
  if (!link || opensElsewhere(event)) return;
  event.preventDefault();
  selectOutage(link);
});
document.addEventListener("input", ({ target }) => {
  if (!target.closest("#timeline-words")) return;
  clearTimeout(typingTimer);
  typingTimer = setTimeout(applyFilter, TYPING_DEBOUNCE_MS);
});
// The next click may be on Share, which takes the filter from the URL.
document.addEventListener("focusout", () => {
  if (typingTimer) applyFilter();
});
for (const name of ["htmx:after:swap", "zkdash:zone", "zkdash:clock"]) {
  document.addEventListener(name, setDayHeadings);
  document.addEventListener(name, markSelectedRow);
}
setDayHeadings();
markSelectedRow();
