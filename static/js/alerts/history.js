// The alert history: names the days in the list, so that each row only needs its time of day.
import { now } from "../lib/clock.js";
import { locale } from "../lib/locale.js";
import { getZone } from "../lib/zone.js";
import { formatTime } from "../time.js";

const DAY_MS = 86_400_000;

function formatDay(at) {
  const date = formatTime(at, "date");
  if (date === formatTime(now(), "date")) return "Today";
  if (date === formatTime(now() - DAY_MS, "date")) return "Yesterday";

  const year = formatTime(at, "years") === formatTime(now(), "years") ? undefined : "numeric";
  const timeZone = getZone() === "utc" ? "UTC" : undefined;
  return at.toLocaleDateString(locale, { weekday: "long", year, month: "short", day: "numeric", timeZone });
}

function setDayHeadings() {
  for (const heading of document.querySelectorAll(".history__day")) heading.remove();

  let previousDay = "";
  for (const row of document.querySelectorAll(".history .incident")) {
    const time = row.querySelector("time");
    const at = new Date(time.dateTime);
    time.dataset.as = "short";
    time.textContent = formatTime(at, "short");

    const day = formatDay(at);
    if (day !== previousDay) row.before(createHeading(day, row.cells.length));
    previousDay = day;
  }
}

function createHeading(day, columnCount) {
  const heading = Object.assign(document.createElement("tr"), { className: "history__day" });
  heading.append(Object.assign(document.createElement("th"), { scope: "rowgroup", colSpan: columnCount, textContent: day }));
  return heading;
}

for (const name of ["zkdash:zone", "zkdash:clock"]) document.addEventListener(name, setDayHeadings);
setDayHeadings();
