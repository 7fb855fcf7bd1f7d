// #lanes[data-zoom]: dragging over the lanes or their axis opens that period as a new page, so that Back returns.
const LEAST_PIXELS = 6; // less is a click
const SHORTEST_MS = 2000;
const brush = Object.assign(document.createElement("div"), { className: "lanes__brush" });
let startX = null;
let hasDragged = false;

const axis = () => document.getElementById("axis");
const parameter = (at) => new Date(at).toISOString().slice(0, 19);

/** Return the time (ms) at a position in the window. lanes.js has moved the axis on since it was drawn. */
function timeAt(x) {
  const { left, width } = axis().getBoundingClientRect();
  const track = axis().querySelector(".lane__track");
  const shift = parseFloat(track.getAttribute("x") ?? 0);
  const scale = parseFloat(track.getAttribute("width") ?? 100);
  const since = Number(axis().dataset.since);
  return since + ((x - left) * 100 / width - shift) / scale * (Number(axis().dataset.until) - since);
}

function edges(x) {
  const { left, right } = axis().getBoundingClientRect();
  return [Math.max(Math.min(startX, x), left), Math.min(Math.max(startX, x), right)];
}

function cancel() {
  startX = null;
  brush.remove();
}

document.addEventListener("pointerdown", (event) => {
  hasDragged = false;
  if (event.button !== 0 || !event.target.closest("#lanes")) return;
  const { left, right } = axis().getBoundingClientRect();
  if (left <= event.clientX && event.clientX <= right) startX = event.clientX;
});
document.addEventListener("pointermove", (event) => {
  if (startX === null || (!brush.isConnected && Math.abs(event.clientX - startX) < LEAST_PIXELS)) return;
  hasDragged = true;
  const [left, right] = edges(event.clientX);
  const { top, height } = document.getElementById("lanes").getBoundingClientRect();
  for (const [name, pixels] of Object.entries({ left, top, height, width: right - left })) brush.style.setProperty(name, `${pixels}px`);
  document.body.append(brush);
});
document.addEventListener("pointerup", (event) => {
  if (!brush.isConnected) return cancel();
  const [from, to] = edges(event.clientX).map(timeAt);
  cancel();
  const url = new URL(document.getElementById("lanes").dataset.zoom, location.href);
  url.searchParams.set("from", parameter(from));
  url.searchParams.set("to", parameter(Math.max(to, from + SHORTEST_MS)));
  location.assign(url);
});
document.addEventListener("pointercancel", cancel);
document.addEventListener("keydown", (event) => { if (event.key === "Escape") cancel(); });
// The end of a drag must neither open a folded lane nor follow a mark.
document.addEventListener("click", (event) => {
  if (hasDragged && event.detail > 0) event.preventDefault();
}, { capture: true });
document.addEventListener("dragstart", (event) => { if (startX !== null) event.preventDefault(); });
