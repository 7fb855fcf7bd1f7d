// [data-since][data-live]: moves lanes and axes on with time. They grow to a length of data-live ms first.
import { now } from "./lib/clock.js";

function moveLane(lane) {
  const drawnSince = Number(lane.dataset.since);
  const drawnUntil = Number(lane.dataset.until);
  const drawnMs = drawnUntil - drawnSince;

  // Nothing is drawn further ahead than the lane is long.
  const until = Math.min(Math.max(now(), drawnUntil), drawnUntil + drawnMs);
  const since = Math.max(drawnSince, until - Math.max(Number(lane.dataset.live), drawnMs));
  const scale = drawnMs / (until - since);
  const shiftPercent = (drawnSince - since) * 100 / (until - since);

  for (const track of lane.querySelectorAll(".lane__track")) {
    track.setAttribute("x", `${shiftPercent.toFixed(3)}%`);
    track.setAttribute("width", `${(scale * 100).toFixed(3)}%`);
  }
}

function moveLanes() {
  document.querySelectorAll("svg[data-live]").forEach(moveLane);
}

moveLanes();
setInterval(moveLanes, 1000);
document.addEventListener("htmx:after:swap", moveLanes);
