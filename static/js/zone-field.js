// Time fields in forms are in the reader's zone and sent in UTC. input[data-zone] sends the name of the zone, for
// values such as "until 8:00". [data-zone-name] shows that name, and [data-utc] is shown while fields are in UTC.
// Fields with [data-wall-clock] are in a zone that their form names.
import { setText } from "./lib/dom.js";
import { getZone, getZoneName } from "./lib/zone.js";

const FIELDS = "input[type=datetime-local]:not([data-wall-clock])";
const zonesByField = new WeakMap();

function toFieldValue(at) {
  return at.toISOString().replace(/(:00)?\.000Z$|Z$/, "");
}

function toOwnZone(utcValue) {
  const at = new Date(`${utcValue}Z`);
  if (Number.isNaN(at.getTime())) return "";
  return toFieldValue(new Date(at - at.getTimezoneOffset() * 60000));
}

function readInUtc(field) {
  if (field.value && zonesByField.get(field) === "own") return toFieldValue(new Date(field.value));
  return field.value;
}

function convertField(field, zone) {
  // Setting its value would clear a time that is half typed.
  if (zonesByField.get(field) === zone) return;

  // In a new field, the browser may have restored an earlier value.
  const utcValue = zonesByField.has(field) ? readInUtc(field) : field.defaultValue;
  field.value = utcValue && zone === "own" ? toOwnZone(utcValue) : utcValue;
  zonesByField.set(field, zone);
}

function setZoneName(field, zoneName) {
  if (field.value === zoneName) return;
  field.value = zoneName;
  field.dispatchEvent(new Event("input", { bubbles: true })); // the form's preview depends on it
}

function updateFields() {
  const zone = getZone();
  const zoneName = getZoneName();
  for (const label of document.querySelectorAll("[data-zone-name]")) setText(label, zoneName);
  for (const label of document.querySelectorAll("[data-utc]")) label.hidden = zone !== "utc";
  for (const field of document.querySelectorAll(FIELDS)) convertField(field, zone);
  for (const field of document.querySelectorAll("input[data-zone]")) setZoneName(field, zoneName);
}

document.addEventListener("toggle", async ({ target }) => {
  if (target.open && target.dataset.range) (await import("./timeline/custom-range.js")).fillCustomRange(target);
}, { capture: true });
document.addEventListener("formdata", ({ target, formData }) => {
  for (const field of target.querySelectorAll(FIELDS)) {
    if (formData.get(field.name)) formData.set(field.name, readInUtc(field));
  }
});
document.addEventListener("zkdash:zone", updateFields);
document.addEventListener("htmx:after:swap", updateFields);
updateFields();
