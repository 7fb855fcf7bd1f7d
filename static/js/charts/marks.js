// Draws the outages and elections that #chart-range lists behind the data of a chart. Lengths are CSS pixels.
import { now } from "../lib/clock.js";

const STAR = new Path2D("M6 .6 7.7 4.1l3.8.5-2.8 2.7.7 3.8L6 9.3l-3.4 1.8.7-3.8L.5 4.6l3.8-.5z");
const STAR_SIZE = 12;
const BAND_OPACITY = 0.1;
const BAND_EDGE = 2;

function readMarks(selector) {
  return [...document.querySelectorAll(`#chart-range ${selector}`)].map((mark) => ({
    start: Number(mark.dataset.start),
    end: Number(mark.dataset.end || now()),
    label: mark.dataset.label,
    colour: getComputedStyle(mark).color,
    hasEdge: !mark.matches(".chart-band--gap"),
  }));
}

export function describeOutageAt(at) {
  return readMarks(".chart-band").find(({ start, end }) => start <= at && at <= end)?.label;
}

/** With `hasLabel`, the latest outage is named above its band. */
export function drawMarks(chart, hasLabel) {
  const { ctx, bbox, scales: { x: { min, max } } } = chart;
  const ratio = window.uPlot.pxRatio;
  const height = bbox.height / ratio;
  const toX = (at) => chart.valToPos(Math.min(Math.max(at, min), max), "x");
  const bands = readMarks(".chart-band").filter(({ start, end }) => start <= max && end >= min);
  const elections = readMarks(".chart-star").filter(({ start }) => start >= min && start <= max);

  ctx.save();
  ctx.translate(bbox.left, bbox.top);
  ctx.scale(ratio, ratio);
  for (const band of bands) drawBand(ctx, toX(band.start), toX(band.end), height, band);
  for (const { start, colour } of elections) drawElection(ctx, toX(start), height, colour);
  if (hasLabel && bands.length) drawLabel(ctx, bands.at(-1), toX(bands.at(-1).end));
  ctx.restore();
}

function drawBand(ctx, left, right, height, { colour, hasEdge }) {
  const width = Math.max(right - left, BAND_EDGE);
  ctx.fillStyle = colour;
  ctx.globalAlpha = BAND_OPACITY;
  ctx.fillRect(left, 0, width, height);
  ctx.globalAlpha = 1;
  if (hasEdge) ctx.fillRect(left, 0, width, BAND_EDGE);
}

function drawElection(ctx, x, height, colour) {
  ctx.save();
  Object.assign(ctx, { fillStyle: colour, strokeStyle: colour, lineWidth: 0.5 });
  ctx.setLineDash([2, 3]);
  ctx.stroke(new Path2D(`M${x} 0v${height}`));
  ctx.translate(x - STAR_SIZE / 2, -STAR_SIZE);
  ctx.fill(STAR);
  ctx.restore();
}

/** It leaves room for the election that usually ends an outage, and covers the stars of earlier ones. */
function drawLabel(ctx, { label, colour }, bandEnd) {
  const font = `11px ${getComputedStyle(document.body).fontFamily}`;
  Object.assign(ctx, { font, fillStyle: colour, textAlign: "left", textBaseline: "bottom" });
  const { width } = ctx.measureText(label);
  const x = bandEnd > width + STAR_SIZE ? bandEnd - width - STAR_SIZE : bandEnd + STAR_SIZE;
  ctx.clearRect(x, -STAR_SIZE, width, STAR_SIZE);
  ctx.fillText(label, x, -1);
}
