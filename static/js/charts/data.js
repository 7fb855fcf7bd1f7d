// Converts the API's response to uPlot's columns, and formats values. Pure.
import { locale } from "../lib/locale.js";

const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];
const MAX_DIGITS = 7;
const WHOLE = new Intl.NumberFormat(locale, { maximumFractionDigits: 0 });
const FOUR_DIGITS = new Intl.NumberFormat(locale, { maximumSignificantDigits: 4 });
const THREE_DIGITS = new Intl.NumberFormat(locale, { maximumSignificantDigits: 3 });
// Always English: the compact notation of Intl is too long for an axis.
const MAGNITUDES = [[1e12, "T"], [1e9, "B"], [1e6, "M"], [1e3, "K"]];

/** Return uPlot's columns for one metric: times, then the average, maximum and minimum of each server. */
export function toColumns(history, metric, servers) {
  const columns = [history.times];
  for (const server of servers) {
    const series = history.series.find((candidate) => candidate.metric === metric && candidate.server === server);
    const averages = series?.avg ?? history.times.map(() => null);
    // Without minimum and maximum, the band has no height.
    columns.push(averages, series?.max ?? averages, series?.min ?? averages);
  }
  return columns;
}

export function hasValues(history, metric) {
  return history.series.some((series) => series.metric === metric && series.avg.some((value) => value !== null));
}

/** Format the ticks of an axis: as short as possible, but so that they differ. */
export function formatTicks(ticks, unit) {
  let labels = ticks.map((value) => formatValue(value, unit, true));
  for (let digits = 4; new Set(labels).size < labels.length && digits <= MAX_DIGITS; digits += 1) {
    labels = ticks.map((value) => formatPrecisely(value, unit, digits));
  }
  return labels;
}

function formatPrecisely(value, unit, digits) {
  if (unit !== "B") return formatValue(value, unit);
  const power = findPowerOfBytes(value);
  return `${(value / 1024 ** power).toLocaleString(locale, { maximumSignificantDigits: digits })} ${BYTE_UNITS[power]}`;
}

/** Format a value with its unit, as the tables do; `isShort` for the axis. */
export function formatValue(value, unit, isShort = false) {
  if (value === null || value === undefined) return "–";
  if (unit === "B") return formatBytes(value, isShort);
  if (unit === "ms") return formatMilliseconds(value);

  const number = isShort ? abbreviateNumber(value) : (value >= 1000 ? WHOLE : FOUR_DIGITS).format(value);
  return unit === "" || unit === "/s" ? `${number}${unit}` : `${number} ${unit}`;
}

function findPowerOfBytes(bytes) {
  return Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), BYTE_UNITS.length - 1);
}

function formatBytes(bytes, isShort) {
  const power = findPowerOfBytes(bytes);
  const amount = bytes / 1024 ** power;
  const digits = isShort || amount < 10 ? 3 : 4;
  return `${FOUR_DIGITS.format(Number(amount.toPrecision(digits)))} ${BYTE_UNITS[power]}`;
}

function formatMilliseconds(ms) {
  if (Math.abs(ms) >= 1000) return `${FOUR_DIGITS.format(ms / 1000)} s`;
  return `${THREE_DIGITS.format(ms)} ms`;
}

function abbreviateNumber(value) {
  for (const [size, letter] of MAGNITUDES) {
    if (Math.abs(value) >= size) return `${THREE_DIGITS.format(value / size)}${letter}`;
  }
  return FOUR_DIGITS.format(value);
}
