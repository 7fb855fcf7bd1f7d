// Zooms by opening another page, so that its URL keeps the view and Back returns.
function toParameter(at) {
  const wholeSecond = Math.round(at / 1000) * 1000;
  return new Date(wholeSecond).toISOString().slice(0, 19);
}

export function openRange(since, until, pageUrl = location.href) {
  const url = new URL(pageUrl, location.href);
  for (const name of ["range", "from", "to"]) url.searchParams.delete(name);
  url.searchParams.set("range", "own");
  url.searchParams.set("from", toParameter(since));
  url.searchParams.set("to", toParameter(until));
  location.assign(url);
}
