// The stamp at the end of each live message says what ids the page must have (see zkdash/web/core/elements.py).
const encoder = new TextEncoder();

export function readStamp(message) {
  const start = message.lastIndexOf("<hx-stamp>");
  return start < 0 ? null : JSON.parse(message.slice(start + "<hx-stamp>".length, -"</hx-stamp>".length));
}

/** Return how the page differs from these stamps: "missing", "ids", or "" if it doesn't. */
export function findFault(stamps) {
  for (const { roots, checksum } of stamps) {
    let sum = 0;
    for (const id of roots) {
      const root = document.getElementById(id);
      if (!root) return "missing";
      for (const part of [root, ...root.querySelectorAll("[data-part]:not([data-of-frame] *)")]) {
        // sort.js keeps removed rows for a while.
        if (!part.closest("[inert]")) sum = (sum + crc32(part.id)) >>> 0;
      }
    }
    if (sum !== checksum) return "ids";
  }
  return "";
}

function crc32(text) {
  let crc = -1;
  for (const byte of encoder.encode(text)) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return ~crc >>> 0;
}
