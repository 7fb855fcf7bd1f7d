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
