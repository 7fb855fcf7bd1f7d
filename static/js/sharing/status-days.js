// A status page's daily bars: shows the details of the day that is under the pointer, or chosen with the arrow keys.
const DAY_MS = 86_400_000;
const EDGE_PX = 4;
const dateFormat = new Intl.DateTimeFormat("en-US", { month: "short", day: "numeric", timeZone: "UTC" });
const cursor = document.getElementById("day-cursor");
const tip = document.getElementById("day-tip");
// The bars and the index of the day whose details are shown, or null.
let shown = null;

const clamp = (value, min, max) => Math.max(min, Math.min(value, max));

/** On phones, the first days are cut off. */
function measure(bars) {
  const svg = bars.querySelector("svg");
  const box = svg.getBoundingClientRect();
  const dayCount = Number(svg.dataset.days);
  const dayWidth = box.width / dayCount;
  const first = Math.round((bars.getBoundingClientRect().left - box.left) / dayWidth);
  return { box, dayWidth, first, last: dayCount - 1 };
}

function describeDay(bars, day) {
  const svg = bars.querySelector("svg");
  const unitsPerDay = svg.viewBox.baseVal.width / svg.dataset.days;
  const run = [...svg.children].findLast((rect) => rect.x.baseVal.value <= day * unitsPerDay);
  return `${dateFormat.format(Number(svg.dataset.firstDay) + day * DAY_MS)}: ${run.dataset.text}`;
}

function setPixels(element, lengths) {
  for (const [name, pixels] of Object.entries(lengths)) element.style.setProperty(name, `${pixels}px`);
}

function show(bars, wantedDay) {
  const { box, dayWidth, first, last } = measure(bars);
  const day = clamp(wantedDay, first, last);
  shown = { bars, day };
  tip.textContent = describeDay(bars, day);
  tip.hidden = false;
  cursor.hidden = false;

  const left = box.left + day * dayWidth;
  const maxTipLeft = document.documentElement.clientWidth - tip.offsetWidth - EDGE_PX;
  const tipLeft = clamp(left + (dayWidth - tip.offsetWidth) / 2, EDGE_PX, maxTipLeft);
  setPixels(cursor, { left, top: box.top + scrollY, width: dayWidth, height: box.height });
  setPixels(tip, { left: tipLeft, top: box.bottom + scrollY });
}

function hide() {
  shown = null;
  tip.hidden = true;
  cursor.hidden = true;
}

function onPointer({ target, clientX }) {
  const bars = target.closest?.(".days");
  if (bars) {
    const { box, dayWidth } = measure(bars);
    show(bars, Math.floor((clientX - box.left) / dayWidth));
  } else if (target !== tip && !shown?.bars.matches(":focus-visible")) {
    hide();
  }
}

function onKey(event) {
  if (event.key === "Escape") hide();
  const bars = event.target.closest(".days");
  if (!bars || event.altKey || event.ctrlKey || event.metaKey) return;

  const current = shown?.bars === bars ? shown.day : measure(bars).last;
  const day = { ArrowLeft: current - 1, ArrowRight: current + 1, Home: 0, End: Infinity }[event.key];
  if (day === undefined) return;

  event.preventDefault();
  show(bars, day);
  document.getElementById("day-announcement").textContent = tip.textContent;
}

function showAgain() {
  if (shown?.bars.isConnected) show(shown.bars, shown.day);
  else hide();
}

document.addEventListener("pointermove", onPointer, { passive: true });
document.addEventListener("pointerdown", onPointer, { passive: true });
document.addEventListener("keydown", onKey);
document.addEventListener("focusin", ({ target }) => {
  if (target.matches(".days:focus-visible")) show(target, Infinity);
});
document.addEventListener("focusout", ({ target }) => {
  if (target === shown?.bars) hide();
});
document.addEventListener("htmx:after:swap", showAgain);
addEventListener("resize", showAgain);
