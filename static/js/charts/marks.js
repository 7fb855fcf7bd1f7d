// Draws a faint vertical line behind the data of every chart for each event marked on the page, in the colour of its mark.
const LINE_WIDTH = 1;
const OPACITY = 0.35;
// Closer lines would merge into a block.
const MIN_DISTANCE = 12;

/** Return the marks on the page: times (UTC ms) and colours. */
function readMarks() {
  return [...document.querySelectorAll("#marks [data-at]")].map((mark) => ({
    at: Number(mark.dataset.at),
    colour: getComputedStyle(mark).color,
  }));
}

export function drawMarks(chart) {
  const { ctx, bbox } = chart;
  ctx.save();
  ctx.beginPath();
  ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height);
  ctx.clip();

  ctx.lineWidth = LINE_WIDTH * window.devicePixelRatio;
  ctx.setLineDash([4 * window.devicePixelRatio, 3 * window.devicePixelRatio]);
  ctx.globalAlpha = OPACITY;
  let previousX = -Infinity;
  for (const { at, colour } of readMarks()) {
    const x = Math.round(chart.valToPos(at, "x", true)) + 0.5;
    if (x < bbox.left || x > bbox.left + bbox.width) continue;
    if (Math.abs(x - previousX) < MIN_DISTANCE * window.devicePixelRatio) continue;
    previousX = x;
    ctx.strokeStyle = colour;
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
  }
  ctx.restore();
}
