// Time fields in forms are in the reader's zone and sent in UTC. input[data-zone] sends the name of the zone, for
// values such as "until 8:00". [data-utc] is shown while fields are in UTC.
import { zone } from "./lib/zone.js";

const FIELDS = "input[type=datetime-local]";
const shown = new WeakMap(); // the zone of each field's value

const iso = (at) => at.toISOString().replace(/(:00)?\.000Z$|Z$/, "");
const own = (text) => { const at = new Date(`${text}Z`); return Number.isNaN(+at) ? "" : iso(new Date(at - at.getTimezoneOffset() * 60000)); };
const utc = (field) => (field.value && shown.get(field) === "own" ? iso(new Date(field.value)) : field.value);

function write() {
  const name = zone() === "utc" ? "UTC" : Intl.DateTimeFormat().resolvedOptions().timeZone;
  for (const field of document.querySelectorAll("input[data-zone]")) field.value = name;
  for (const label of document.querySelectorAll("[data-utc]")) label.hidden = zone() !== "utc";
  for (const field of document.querySelectorAll(FIELDS)) {
    if (shown.get(field) === zone()) continue; // setting its value would clear a time that is half typed
    const text = shown.has(field) ? utc(field) : field.defaultValue; // the browser may have restored an earlier value
    field.value = text && zone() === "own" ? own(text) : text;
    shown.set(field, zone());
  }
}

document.addEventListener("formdata", ({ target, formData }) => {
  for (const field of target.querySelectorAll(FIELDS)) if (formData.get(field.name)) formData.set(field.name, utc(field));
});
document.addEventListener("zkdash:zone", write);
document.addEventListener("htmx:after:swap", write);
write();
