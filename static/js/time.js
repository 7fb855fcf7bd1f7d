// <time>: shows times, which are in UTC in the markup, in the reader's zone, and updates durations such as "12 s".
import { now, uncappedNow } from "./lib/clock.js";
import { setText } from "./lib/dom.js";
import { hourOptions, locale } from "./lib/locale.js";
import { getZone } from "./lib/zone.js";

const DAY_MS = 86_400_000;
const UNITS = [[86400, "d"], [3600, "h"], [60, "min"], [1, "s"]];
const STYLES = {
  clock: { ...hourOptions, minute: "2-digit", second: "2-digit" },
  short: { ...hourOptions, minute: "2-digit" },
  day: { month: "short", day: "numeric" },
  year: { year: "numeric", month: "short", day: "numeric" },
  date: { year: "numeric", month: "numeric", day: "numeric" },
  years: { year: "numeric" },
};
const formatters = {};

function createFormatters() {
  const timeZone = getZone() === "utc" ? "UTC" : undefined;
  for (const [style, options] of Object.entries(STYLES)) {
    formatters[style] = new Intl.DateTimeFormat(locale, { ...options, timeZone });
  }
}

/** Format the time `at` in one of the STYLES. */
export function formatTime(at, style) {
  return formatters[style].format(at);
}

/** Format seconds with at most two units, as the server does. */
export function formatDuration(exactSeconds) {
  const seconds = Math.floor(exactSeconds);
  const index = UNITS.findIndex(([size]) => seconds >= size);
  if (index < 0) return "0 s";

  const [size, unit] = UNITS[index];
  const amount = Math.floor(seconds / size);
  if (amount >= 10 || size === 1) return `${amount} ${unit}`;

  const [restSize, restUnit] = UNITS[index + 1];
  const rest = Math.floor((seconds % size) / restSize);
  return rest ? `${amount} ${unit} ${rest} ${restUnit}` : `${amount} ${unit}`;
}

function isSameDay(first, second) {
  return formatTime(first, "date") === formatTime(second, "date");
}

function formatDate(at) {
  const isThisYear = formatTime(at, "years") === formatTime(now(), "years");
  return formatTime(at, isThisYear ? "day" : "year");
}

/** Format the time of day, with the date unless it is today. */
export function formatClock(at) {
  if (isSameDay(at, now())) return formatTime(at, "clock");
  return `${formatDate(at)}, ${formatTime(at, "clock")}`;
}

/** Format a time without seconds, as "yesterday, 18:00". */
function formatRecentTime(at) {
  if (isSameDay(at, now())) return formatTime(at, "short");
  const day = isSameDay(at, now() - DAY_MS) ? "yesterday" : formatDate(at);
  return `${day}, ${formatTime(at, "short")}`;
}

function formatEndOfRange(at, start) {
  const day = isSameDay(at, start) ? "" : `${formatDate(at)}, `;
  return `${day}${formatTime(at, "short")}${getZone() === "utc" ? " UTC" : ""}`;
}

/** An age grows even if zkdash doesn't answer. */
function formatAge(at) {
  const seconds = (uncappedNow() - at) / 1000;
  return seconds < 5 ? "just now" : `${formatDuration(seconds)} ago`;
}

/** Format the exact time, in the reader's zone and in UTC. */
export function formatExactTime(at) {
  const formatter = new Intl.DateTimeFormat(locale, { ...STYLES.year, ...STYLES.clock, timeZoneName: "short" });
  return `${formatter.format(at)} · ${at.toISOString().slice(0, 19).replace("T", " ")} UTC`;
}

/** In outdated content, a duration ends when the content was read: nobody knows whether it lasted longer. */
function findEndOfDuration(element) {
  const outdated = element.closest("[data-as-of]");
  return outdated ? new Date(outdated.dataset.asOf) : now();
}

function formatForElement(element, at) {
  switch (element.dataset.as) {
    case "clock": return formatClock(at);
    case "short": return formatTime(at, "short");
    case "date": return formatDate(at);
    case "evening": return formatRecentTime(at);
    case "from": return `${formatDate(at)}, ${formatTime(at, "short")}`;
    case "to": return formatEndOfRange(at, new Date(element.previousElementSibling.dateTime));
    case "ago": return formatAge(at);
    case "for": return formatDuration((findEndOfDuration(element) - at) / 1000);
    default: return `${formatDate(at)}, ${formatTime(at, "clock")}${getZone() === "utc" ? " UTC" : ""}`;
  }
}

function updateTime(element) {
  const style = element.dataset.as;
  const at = new Date(element.dateTime);
  if (style === "utc" || Number.isNaN(at.getTime())) return;

  setText(element, formatForElement(element, at));
  // tip.js shows the exact time on focus.
  if (style === "ago" && !element.hasAttribute("tabindex") && !element.closest("a, button")) element.tabIndex = 0;
}

function updateAllTimes() {
  document.querySelectorAll("time").forEach(updateTime);
}

function updateDurations() {
  document.querySelectorAll('time[data-as="ago"], time[data-as="for"]').forEach(updateTime);
}

document.addEventListener("zkdash:zone", createFormatters);
for (const name of ["zkdash:zone", "zkdash:clock", "htmx:after:swap"]) document.addEventListener(name, updateAllTimes);
setInterval(updateDurations, 1000);
createFormatters();
updateAllTimes();
