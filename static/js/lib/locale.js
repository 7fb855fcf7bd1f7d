// The reader's locale, with Latin digits and the Gregorian calendar.
const STORAGE_KEY = "zkdash.locale";

/** The locale that was chosen in this browser, "" for the browser's own. */
export const savedLocale = readSavedLocale();
export const browserLocale = readBaseName(navigator.language) || "en";
const languageTag = savedLocale || browserLocale;

/** The locale for Intl. */
export const locale = `${languageTag}-u-ca-gregory-nu-latn`;

/** Plain English uses the 24-hour clock, every other locale its own. */
export const hourOptions = languageTag === "en" ? { hour: "2-digit", hourCycle: "h23" } : { hour: "numeric" };

const formattersByDecimals = [];

/** Browsers may report what Intl refuses, such as "C" or "en-US@posix", or a tag with extensions of its own. */
function readBaseName(tag) {
  try {
    return new Intl.Locale(tag.split(/[@.]/)[0].replaceAll("_", "-")).baseName;
  } catch {
    return "";
  }
}

function readSavedLocale() {
  try {
    return readBaseName(localStorage.getItem(STORAGE_KEY));
  } catch {
    return "";
  }
}

/** It takes effect on the next page. */
export function saveLocale(tag) {
  try {
    localStorage.setItem(STORAGE_KEY, tag);
  } catch {
    // The browser's locale stays.
  }
}

/** Format a number, or a string of digits, with separators and the same decimals. */
export function formatNumber(value) {
  const decimals = String(value).split(".")[1]?.length ?? 0;
  const options = { minimumFractionDigits: decimals, maximumFractionDigits: decimals };
  formattersByDecimals[decimals] ??= new Intl.NumberFormat(locale, options);
  return formattersByDecimals[decimals].format(value);
}
