// .drawing[data-values]: one cursor for the charts across clusters, which the server draws. A drag zooms in.
// In a chart with the focus, the arrow keys, Home and End move the cursor, and + and - zoom.
import { hasModifier, setText } from "../lib/dom.js";
import { formatClock } from "../time.js";
import "../timeline/axis.js";
import { formatValue } from "./data.js";
import { openRange } from "./range.js";

const CHART = ".drawing[data-values]";
const TIP_DISTANCE = 12;
const MIN_DRAG_PIXELS = 6;
const MIN_ZOOM_MS = 6000;
const MAX_OUTAGES_IN_TIP = 3;
const POINTS_BY_KEY = { ArrowLeft: -1, ArrowRight: 1, PageUp: -10, PageDown: 10, Home: -Infinity, End: Infinity };
/** The chart that shows its values and the time (ms) at the cursor, if there is one. */
let cursor = null;
/** Where the pointer went down: its chart, its position in the window, and the time there. */
let drag = null;

/** The points are `step` ms apart, and the first begins at `start`. */
function readAxis() {
  const { since, until, start, step } = document.getElementById("compared").dataset;
  return { since: Number(since), until: Number(until), start: Number(start), step: Number(step) };
}

function clampToAxis(at) {
  const { since, until } = readAxis();
  return Math.min(Math.max(at, since), until - 1);
}

function toShare(at) {
  const { since, until } = readAxis();
  return (at - since) / (until - since);
}

function findTimeAt(chart, x) {
  const { left, width } = chart.getBoundingClientRect();
  const { since, until } = readAxis();
  return clampToAxis(since + (until - since) * (x - left) / width);
}

function listOutages(from, to) {
  const bands = [...document.querySelectorAll("#outage-bands [data-label]")];
  const labels = bands.filter(({ dataset }) => dataset.since < to && dataset.until >= from).map((band) => band.dataset.label);
  const more = labels.length - MAX_OUTAGES_IN_TIP;
  return more > 0 ? [...labels.slice(0, MAX_OUTAGES_IN_TIP), `${more} more`] : labels;
}

function formatRange(values, unit) {
  return [...new Set(values.map((value) => formatValue(value, unit)))].join(" to ");
}

function showTip(chart, at) {
  const { start, step } = readAxis();
  const index = Math.floor((at - start) / step);
  const from = start + index * step;
  const tip = chart.querySelector(".chart__tip");
  const rows = JSON.parse(chart.dataset.values);

  tip.hidden = false;
  setText(tip.querySelector(".chart__at"), [formatClock(new Date(from)), ...listOutages(from, from + step)].join(" · "));
  tip.querySelectorAll(".chart__value").forEach((cell, row) => {
    setText(cell, formatRange(rows[row].map((values) => values[index]), chart.dataset.unit));
  });

  const x = toShare(at) * chart.clientWidth;
  const fitsRight = x + TIP_DISTANCE + tip.offsetWidth <= chart.clientWidth;
  tip.style.left = `${fitsRight ? x + TIP_DISTANCE : Math.max(x - TIP_DISTANCE - tip.offsetWidth, 0)}px`;
}

function draw() {
  if (!cursor?.chart.isConnected) cursor = null;
  for (const chart of document.querySelectorAll(CHART)) {
    const line = chart.querySelector(".compared__cursor");
    line.hidden = !cursor;
    if (chart === cursor?.chart) showTip(chart, clampToAxis(cursor.at));
    else chart.querySelector(".chart__tip").hidden = true;
    if (!cursor) continue;

    const [from, to] = [cursor.at, drag?.at ?? cursor.at].map(clampToAxis).map(toShare).sort((a, b) => a - b);
    line.classList.toggle("compared__cursor--selecting", to > from);
    Object.assign(line.style, { left: `${from * 100}%`, width: `${(to - from) * 100}%` });
  }
}

function moveCursor(chart, at) {
  cursor = chart && { chart, at: clampToAxis(at) };
  draw();
}

function removeCursor() {
  drag = null;
  cursor = null;
  draw();
}

function zoomTo(from, to, pageUrl) {
  openRange(from, Math.max(to, from + MIN_ZOOM_MS), pageUrl);
}

/** A page that opens at a chart gives it the focus, so that the next key works, too. */
function pointAt(chart, pageUrl) {
  return new URL(`#${chart.id}`, new URL(pageUrl, location.href));
}

function zoomAroundCursor(chart) {
  const { since, until } = readAxis();
  const length = (until - since) / 2;
  const from = Math.min(Math.max((cursor?.at ?? until) - length / 2, since), until - length);
  zoomTo(from, from + length, pointAt(chart, location.href));
}

function followPointer(event) {
  const chart = drag?.chart ?? event.target.closest?.(CHART);
  if (chart) moveCursor(chart, findTimeAt(chart, event.clientX));
  else if (cursor) removeCursor();
}

document.addEventListener("pointermove", followPointer);
document.addEventListener("pointerdown", (event) => {
  const chart = event.target.closest(CHART);
  drag = chart && event.button === 0 ? { chart, x: event.clientX, at: findTimeAt(chart, event.clientX) } : null;
  followPointer(event);
});
document.addEventListener("pointerup", (event) => {
  if (drag && cursor && Math.abs(event.clientX - drag.x) >= MIN_DRAG_PIXELS) {
    zoomTo(Math.min(drag.at, cursor.at), Math.max(drag.at, cursor.at));
  }
  drag = null;
  draw();
});
document.addEventListener("pointercancel", removeCursor);
document.addEventListener("focusin", ({ target }) => {
  if (!target.matches(CHART)) removeCursor();
  else if (!drag) moveCursor(target, cursor?.at ?? Infinity);
});
document.addEventListener("keydown", (event) => {
  if (event.key === "Escape") removeCursor();
  if (!event.target.matches(CHART) || hasModifier(event)) return;

  if (event.key in POINTS_BY_KEY) {
    event.preventDefault();
    moveCursor(event.target, (cursor?.at ?? readAxis().until) + POINTS_BY_KEY[event.key] * readAxis().step);
  } else if (event.key === "+" || event.key === "=") {
    zoomAroundCursor(event.target);
  } else if (event.key === "-") {
    location.assign(pointAt(event.target, document.getElementById("compared").dataset.wider));
  }
});
document.addEventListener("htmx:after:swap", draw);
window.addEventListener("resize", draw);
