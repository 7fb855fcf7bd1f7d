// One chart: uPlot in the element [data-metric], a tooltip with values, and marks for outages and elections.
import { setText } from "../lib/dom.js";
import { getZone } from "../lib/zone.js";
import { formatClock, formatTime } from "../time.js";
import { formatTicks, formatValue, hasValues, toColumns } from "./data.js";
import { describeOutageAt, drawMarks } from "./marks.js";

const MIN_WIDTH = 120;
const AXIS_WIDTH = 52;
const DIGIT_WIDTH = 6;
const PADDING = 8;
const MARKS_HEIGHT = 16;
const TIP_DISTANCE = 12;
const BAND_OPACITY = 0.14;
const COLOUR_COUNT = 8;
const DASHES = [[], [7, 3], [2, 3], [10, 3, 2, 3], [5, 5]];
// After the times, each server has three columns: average, maximum and minimum.
const COLUMNS_PER_SERVER = 3;
// A chart without a unit counts things, so its ticks are 1, 2, 5, 10 and so on apart.
const WHOLE_STEPS = [...Array(20).keys()].flatMap((power) => [1, 2, 5].map((step) => step * 10 ** power));
const MIN_DRAG_PIXELS = 6;
const MIN_ZOOM_MS = 5000;
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

export class Plot {
  history = null;

  #range;
  #onZoom;
  #unit;
  #canvasHolder;
  #note;
  #tipEntries;
  #chart = null;
  #colours = null;

  constructor(element, range, onZoom) {
    this.element = element;
    this.metric = element.dataset.metric;
    this.#range = range;
    this.#onZoom = onZoom;
    this.#unit = element.dataset.unit;
    this.#canvasHolder = element.querySelector(".chart__plot");
    this.#note = element.querySelector(".chart__note");
    this.#tipEntries = [...element.querySelectorAll("[data-server]")];

    document.addEventListener("zkdash:zone", () => this.#chart?.redraw(false, true));
    new ResizeObserver(() => this.#chart?.setSize(this.#size)).observe(this.#canvasHolder);
  }

  showHistory(history) {
    this.history = history;
    const isEmpty = !hasValues(history, this.metric);
    this.#note.textContent = isEmpty ? "No data" : "";
    this.element.dataset.state = isEmpty ? "empty" : "drawn";
    if (isEmpty && !this.#chart) return;

    const columns = toColumns(history, this.metric, this.#servers);
    if (this.#chart) this.#chart.setData(columns);
    else this.#chart = new window.uPlot(this.#buildOptions(), columns, this.#canvasHolder);
  }

  showFailure(reason, retry) {
    // An old chart stays: the page says elsewhere that zkdash doesn't respond.
    if (this.#chart) return;

    const button = document.createElement("button");
    Object.assign(button, { className: "button", type: "button", textContent: "Try again" });
    button.addEventListener("click", () => {
      this.#note.textContent = "Loading…";
      retry();
    });
    this.element.dataset.state = "failed";
    this.#note.replaceChildren(`Couldn't load this chart: ${reason} `, button);
  }

  followRange() {
    this.#chart?.setScale("x", { min: this.#range.since, max: this.#range.until });
  }

  recolour() {
    this.#colours = null;
    this.#chart?.redraw(false);
  }

  get #servers() {
    return this.#tipEntries.map((entry) => entry.dataset.server);
  }

  get #size() {
    const height = parseFloat(getComputedStyle(this.element).getPropertyValue("--plot-height"));
    return { width: Math.max(this.#canvasHolder.clientWidth, MIN_WIDTH), height };
  }

  #getServerColour(index) {
    this.#colours ??= this.#tipEntries.map((entry) => getComputedStyle(entry.querySelector(".key")).color);
    return this.#colours[index];
  }

  #readColour(selector) {
    return getComputedStyle(this.element.querySelector(selector)).color;
  }

  #buildOptions() {
    return {
      ...this.#size,
      ms: 1,
      tzDate: toZonedDate,
      padding: [MARKS_HEIGHT, PADDING, 0, 0],
      legend: { show: false },
      series: [{}, ...this.#servers.flatMap((server, index) => this.#buildSeries(server, index))],
      bands: this.#servers.map((_, index) => this.#buildBand(index)),
      axes: this.#buildAxes(),
      cursor: {
        y: false,
        sync: { key: "charts", setSeries: false },
        drag: { x: true, y: false, setScale: false, dist: MIN_DRAG_PIXELS },
        points: { size: 5, show: createCursorPoint },
      },
      scales: {
        x: { time: true, range: () => [this.#range.since, this.#range.until] },
        y: { range: (chart, min, max) => this.#chooseValueRange(min, includeFirstValues(chart, max)) },
      },
      hooks: {
        drawAxes: [(chart) => drawMarks(chart, this.element.matches(".chart:first-child > *"))],
        setCursor: [(chart) => this.#updateTip(chart)],
        setSelect: [(chart) => this.#zoomToSelection(chart)],
      },
    };
  }

  #buildSeries(server, index) {
    const average = {
      label: server,
      scale: "y",
      stroke: () => this.#getServerColour(index),
      width: 1.5,
      dash: DASHES[Math.floor(index / COLOUR_COUNT) % DASHES.length],
      points: { show: true, size: 4, filter: findIsolatedValues },
      spanGaps: false,
    };
    const buildBandEdge = () => ({ scale: "y", width: 0, points: { show: false } });
    return [average, buildBandEdge(), buildBandEdge()];
  }

  #buildBand(index) {
    const averageColumn = getAverageColumn(index);
    return { series: [averageColumn + 1, averageColumn + 2], fill: () => fadeColour(this.#getServerColour(index)) };
  }

  #buildAxes() {
    const style = {
      stroke: () => this.#readColour(".chart__ink"),
      font: `11px ${getComputedStyle(document.body).fontFamily}`,
      grid: { stroke: () => this.#readColour(".chart__grid"), width: 1 },
      ticks: { show: false },
    };
    const labelTimes = (_, ticks) => ticks.map((at) => this.#formatTick(at));
    const labelValues = (_, ticks) => formatTicks(ticks, this.#unit);
    return [
      { ...style, grid: { show: false }, size: 24, space: 80, values: labelTimes },
      { ...style, size: measureAxis, space: 36, gap: 6, values: labelValues, ...(this.#unit ? {} : { incrs: WHOLE_STEPS }) },
    ];
  }

  /** The axis starts at zero, except for a level such as the number of znodes, whose changes would be invisible. */
  #chooseValueRange(min, max) {
    if (min === null || max === null) return [0, 1];
    if ("level" in this.element.dataset && min > 0) {
      const margin = Math.max((max - min) * 0.15, max * 0.002, 1);
      return [Math.max(0, min - margin), max + margin];
    }
    return [Math.min(0, min), Math.max(max * 1.12, 1)];
  }

  #formatTick(at) {
    const lengthMs = this.#range.until - this.#range.since;
    const date = toZonedDate(at);
    const isMidnight = date.getHours() === 0 && date.getMinutes() === 0;
    if (lengthMs > 36 * HOUR_MS && isMidnight) return formatTime(at, "day");
    return formatTime(at, lengthMs < 10 * MINUTE_MS ? "clock" : "short");
  }

  /** All charts share the crosshair, but only the one under the pointer shows its values. */
  #updateTip({ cursor, data: columns, over }) {
    const tip = this.element.querySelector(".chart__tip");
    const at = columns[0][cursor.idx];
    tip.hidden = at === undefined || !over.matches(":hover");
    if (tip.hidden) return;

    this.#tipEntries.forEach((entry, index) => {
      setText(entry.querySelector(".chart__value"), formatValue(columns[getAverageColumn(index)][cursor.idx], this.#unit));
    });
    setText(tip.querySelector(".chart__at"), [formatClock(new Date(at)), describeOutageAt(at)].filter(Boolean).join(" · "));

    const x = over.offsetLeft + cursor.left;
    const fitsRight = x + TIP_DISTANCE + tip.offsetWidth <= this.element.clientWidth;
    tip.style.left = `${fitsRight ? x + TIP_DISTANCE : Math.max(x - TIP_DISTANCE - tip.offsetWidth, 0)}px`;
  }

  #zoomToSelection(chart) {
    const { left, width } = chart.select;
    if (width < MIN_DRAG_PIXELS) return;

    const since = chart.posToVal(left, "x");
    const until = chart.posToVal(left + width, "x");
    if (until - since >= MIN_ZOOM_MS) this.#onZoom(since, until);
    chart.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
  }
}

function measureAxis(_, labels) {
  return Math.max(AXIS_WIDTH, ...(labels ?? []).map((label) => label.length * DIGIT_WIDTH + PADDING));
}

function getAverageColumn(serverIndex) {
  return 1 + COLUMNS_PER_SERVER * serverIndex;
}

function createCursorPoint(_, column) {
  const isAverage = column % COLUMNS_PER_SERVER === 1;
  return isAverage ? document.createElement("div") : null;
}

/** Return a Date whose hours and days are those of the selected time zone. */
function toZonedDate(at) {
  return getZone() === "utc" ? window.uPlot.tzDate(new Date(at), "Etc/UTC") : new Date(at);
}

/** Return the indexes of single values between gaps, which are drawn as dots because a line needs two points. */
function findIsolatedValues(chart, column) {
  const values = chart.data[column];
  const isMissing = (index) => values[index] === null || values[index] === undefined;
  return [...values.keys()].filter((index) => !isMissing(index) && isMissing(index - 1) && isMissing(index + 1));
}

function fadeColour(colour) {
  const [red, green, blue] = colour.match(/[\d.]+/g);
  return `rgb(${red} ${green} ${blue} / ${BAND_OPACITY})`;
}

/** Lines can start before the left edge, where uPlot doesn't look for the highest value. */
function includeFirstValues(chart, max) {
  if (max === null) return null;
  return Math.max(max, ...chart.data.slice(1).map((column) => column[0] ?? max));
}
