// The time zone of displayed times: "own" or "utc". Saved, and the same in all tabs.
const STORAGE_KEY = "zkdash.zone";
let currentZone = readSavedZone();

function readSavedZone() {
  try {
    return localStorage.getItem(STORAGE_KEY) === "utc" ? "utc" : "own";
  } catch {
    return "own";
  }
}

export function getZone() {
  return currentZone;
}

/** Return its name, such as "Europe/Prague". */
export function getZoneName() {
  return currentZone === "utc" ? "UTC" : Intl.DateTimeFormat().resolvedOptions().timeZone;
}

/** Fill the list #zones when a field that uses it gets the focus. */
export function offerZones({ target }) {
  if (target.list?.id !== "zones" || target.list.options.length) return;
  const names = new Set([getZoneName(), "UTC", ...Intl.supportedValuesOf("timeZone")]);
  target.list.append(...[...names].map((name) => new Option(name)));
}

export function chooseZone(zone) {
  try {
    localStorage.setItem(STORAGE_KEY, zone);
  } catch {
    // It applies to this page only.
  }
  applyZone(zone);
}

function applyZone(zone) {
  currentZone = zone === "utc" ? "utc" : "own";
  document.dispatchEvent(new CustomEvent("zkdash:zone"));
}

addEventListener("storage", (event) => {
  if (event.key === STORAGE_KEY) applyZone(event.newValue);
});
