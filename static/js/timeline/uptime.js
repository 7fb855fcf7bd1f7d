// A month's uptime: puts the month and the reader's time zone into the URL, so that a link shows the same figures.
import { getZoneName, offerZones } from "../lib/zone.js";

function spellOutUrl() {
  const { month } = document.getElementById("month").dataset;
  if (!month) return; // the URL is invalid

  const url = new URL(location.href);
  if (!url.searchParams.get("zone")) {
    url.searchParams.set("zone", getZoneName());
    // The page is in UTC. In another zone, even the current month may be another one.
    if (getZoneName() !== "UTC") return location.replace(url);
  }
  url.searchParams.set("month", month);
  history.replaceState(history.state, "", url);
}

document.addEventListener("focusin", offerZones);
spellOutUrl();
