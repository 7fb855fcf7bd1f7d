// <time>: shows times, which are in UTC in the markup, in the reader's zone, and updates durations such as "12 s".
import { now, running } from "./lib/clock.js";
import { hours, locale } from "./lib/locale.js";
import { zone } from "./lib/zone.js";

const OPTIONS = {
  clock: { ...hours, minute: "2-digit", second: "2-digit" },
  short: { ...hours, minute: "2-digit" },
  day: { month: "short", day: "numeric" },
  year: { year: "numeric", month: "short", day: "numeric" },
  date: { year: "numeric", month: "numeric", day: "numeric" },
  years: { year: "numeric" },
};
let form = forms();

function forms() {
  const timeZone = zone() === "utc" ? "UTC" : undefined;
  return Object.fromEntries(Object.entries(OPTIONS).map(([name, options]) => [name, new Intl.DateTimeFormat(locale, { ...options, timeZone })]));
}

const UNITS = [[86400, "d"], [3600, "h"], [60, "min"], [1, "s"]];

/** Format seconds with at most two units, as the server does. */
export function span(seconds) {
  seconds = Math.max(0, Math.floor(seconds));
  const at = UNITS.findIndex(([size]) => seconds >= size);
  if (at < 0) return "0 s";
  const [size, unit] = UNITS[at];
  const [smaller, small] = UNITS[at + 1] ?? [];
  const rest = smaller && seconds < 10 * size ? Math.floor((seconds % size) / smaller) : 0; // large durations need no second unit
  return `${Math.floor(seconds / size)} ${unit}${rest ? ` ${rest} ${small}` : ""}`;
}

const sameDay = (one, other) => form.date.format(one) === form.date.format(other);

function date(at) {
  return (form.years.format(at) === form.years.format(now()) ? form.day : form.year).format(at);
}

/** Format the time `at` in one of the styles of OPTIONS. */
export function moment(at, style) { return form[style].format(at); }

/** Format the time of day, with the date unless it is today. */
export function clock(at) {
  return sameDay(at, now()) ? form.clock.format(at) : `${date(at)}, ${form.clock.format(at)}`;
}

/** Format a time without seconds, as "yesterday, 18:00". */
function evening(at) {
  if (sameDay(at, now())) return form.short.format(at);
  return `${sameDay(at, new Date(now() - 86_400_000)) ? "yesterday" : date(at)}, ${form.short.format(at)}`;
}

/** Format the exact time, in the reader's zone and in UTC. */
export function exact(at) {
  const own = new Intl.DateTimeFormat(locale, { ...OPTIONS.year, ...OPTIONS.clock, timeZoneName: "short" }).format(at);
  return `${own} · ${at.toISOString().slice(0, 19).replace("T", " ")} UTC`;
}

function text(at, style, until = style === "ago" ? running() : now()) { // an age grows even if zkdash doesn't answer
  const seconds = (until - at) / 1000;
  switch (style) {
    case "clock": return clock(at);
    case "short": return form.short.format(at);
    case "date": return date(at);
    case "evening": return evening(at);
    case "ago": return seconds < 5 ? "just now" : `${span(seconds)} ago`;
    case "for": return span(seconds);
    default: return `${date(at)}, ${form.clock.format(at)}${zone() === "utc" ? " UTC" : ""}`;
  }
}

function write(element) {
  const style = element.dataset.as;
  const at = new Date(element.dateTime);
  if (style === "utc" || Number.isNaN(at.getTime())) return;
  const until = style === "for" && element.closest("[data-as-of]"); // outdated: nobody knows whether it lasted longer
  const local = text(at, style, until ? new Date(until.dataset.asOf) : undefined);
  if (element.textContent !== local) element.textContent = local;
  if (style === "ago" && !element.hasAttribute("tabindex") && !element.closest("a, button")) element.tabIndex = 0; // tip.js shows the exact time on focus
}

function writeAxis(label) {
  const at = new Date(Number(label.dataset.at));
  const local = label.dataset.form === "day" ? `${form.day.format(at)}, ${form.short.format(at)}` : form.short.format(at);
  if (label.textContent !== local) label.textContent = local;
}

function writeAll() {
  document.querySelectorAll("time").forEach(write);
  document.querySelectorAll("text[data-at]").forEach(writeAxis);
}

document.addEventListener("zkdash:zone", () => {
  form = forms();
  writeAll();
});
writeAll();
setInterval(() => document.querySelectorAll('time[data-as="ago"], time[data-as="for"]').forEach(write), 1000);
document.addEventListener("htmx:after:swap", writeAll);
document.addEventListener("zkdash:clock", writeAll);
