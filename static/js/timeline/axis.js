// text[data-at]: puts the ticks of a time axis at round times of the reader's zone, and keeps their labels inside it.
import { setText } from "../lib/dom.js";
import { getZone } from "../lib/zone.js";
import { formatTime } from "../time.js";

const DAY_MS = 86_400_000;

/** Ticks come at round times in UTC. Return the nearest time that is as round in the reader's zone. */
function findRoundTime(label) {
  const at = Number(label.dataset.at);
  const [first, second] = label.parentNode.querySelectorAll("text");
  if (getZone() === "utc" || !second) return at;

  const stepMs = Math.min(second.dataset.at - first.dataset.at, DAY_MS);
  const offsetMs = new Date(at).getTimezoneOffset() * 60_000;
  return at + offsetMs - Math.round(offsetMs / stepMs) * stepMs;
}

function moveTick(label, at, { since, until }) {
  const line = label.previousElementSibling;
  const x = (at - since) * 100 / (until - since);
  label.setAttribute("x", `${x}%`);
  for (const end of ["x1", "x2"]) line.setAttribute(end, `${x}%`);

  // lanes.js moves and shrinks the track of a live axis.
  const track = label.parentNode;
  const percent = parseFloat(track.getAttribute("x") ?? 0) + x * parseFloat(track.getAttribute("width") ?? 100) / 100;
  for (const part of [label, line]) part.classList.toggle("axis__later", percent < 0 || percent > 100);
  label.classList.toggle("axis__end", percent > 94 && percent <= 100);
  label.classList.toggle("axis__start", percent >= 0 && percent < 6);
  label.classList.toggle("axis__near", (percent >= 3 && percent < 6) || (percent > 94 && percent <= 97));
}

function formatTick(at, form) {
  if (form !== "day") return formatTime(at, "short");
  const isMidnight = formatTime(at, "date") !== formatTime(at - 1, "date");
  return isMidnight ? formatTime(at, "day") : `${formatTime(at, "day")}, ${formatTime(at, "short")}`;
}

function updateTicks() {
  for (const label of document.querySelectorAll("text[data-at]")) {
    const axis = label.closest("[data-until]"); // old snapshots have none
    const at = axis ? findRoundTime(label) : Number(label.dataset.at);
    if (axis) moveTick(label, at, axis.dataset);
    setText(label, formatTick(at, label.dataset.form));
  }
}

for (const name of ["zkdash:zone", "htmx:after:swap"]) document.addEventListener(name, updateTicks);
setInterval(updateTicks, 1000);
updateTicks();
