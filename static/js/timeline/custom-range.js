// details[data-range]: a custom range opens with the preset that the page shows, such as "6h".
import { now } from "../lib/clock.js";
import { getZone } from "../lib/zone.js";

const MINUTE_MS = 60_000;
const MINUTES_BY_UNIT = { m: 1, h: 60, d: 1440 };

export function fillCustomRange(details) {
  const [, amount, unit] = /^(\d+)([mhd])$/.exec(details.dataset.range) ?? [];
  const [from, to] = details.querySelectorAll("input[type=datetime-local]");
  if (!unit || !to || from.value || to.value) return;

  const end = Math.ceil(now() / MINUTE_MS) * MINUTE_MS;
  for (const [field, at] of [[from, end - amount * MINUTES_BY_UNIT[unit] * MINUTE_MS], [to, end]]) {
    field.valueAsNumber = getZone() === "utc" ? at : at - new Date(at).getTimezoneOffset() * MINUTE_MS;
  }
}
