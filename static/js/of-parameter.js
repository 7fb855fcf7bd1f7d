// a[data-of]: adds the URL of the current page to a link as `of`. The attribute contains base_path.
// a[data-of][data-unapplied]: also adds `unapplied`, the text in the page's filters that this URL doesn't have.
const editedFields = new WeakSet();

function addCurrentPageToLink(event) {
  const link = event.target.closest?.("a[data-of]");
  if (!link) return;

  const basePath = link.dataset.of;
  const url = new URL(link.href);
  url.searchParams.set("of", location.pathname.slice(basePath.length) + location.search);
  url.searchParams.delete("unapplied");
  const unapplied = "unapplied" in link.dataset && readUnappliedText();
  if (unapplied) url.searchParams.set("unapplied", unapplied);
  link.href = url;
}

function readUnappliedText() {
  const fields = [...document.querySelectorAll("main form[method=get] input")];
  return fields.filter(isUnapplied).map((field) => field.value.trim()).join(", ");
}

function isUnapplied(field) {
  const text = field.value.trim();
  if (!text) return false;
  // A time differs from the URL's anyway, because it's in the reader's zone.
  if (field.type === "datetime-local") return editedFields.has(field);
  if (!["text", "search"].includes(field.type) || field.value === field.defaultValue) return false;
  return text !== new URLSearchParams(location.search).get(field.name)?.trim();
}

document.addEventListener("input", ({ target }) => editedFields.add(target));
for (const name of ["click", "auxclick", "contextmenu"]) {
  document.addEventListener(name, addCurrentPageToLink, { capture: true });
}
