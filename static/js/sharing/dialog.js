// The Share dialog. form[data-shares] creates a link, shows it there and copies it. Without JavaScript, it opens a page.
import { copyText } from "../copy.js";
import { holdButtonUntil } from "../send-once.js";
import "./picker.js";

const dialog = document.getElementById("share");
const content = document.getElementById("share-content");
const SWAP = { target: content, swap: "innerHTML show:none", push: "false" };
const styles = Object.assign(document.createElement("link"), { rel: "stylesheet" });
styles.href = new URL("../../css/pages/share.css", import.meta.url);
const stylesLoaded = new Promise((resolve) => { styles.onload = styles.onerror = resolve; });
document.head.append(styles);

export async function openForm(url) {
  content.replaceChildren();
  await Promise.all([stylesLoaded, htmx.ajax("GET", url, SWAP).catch(() => {})]);
  if (!content.firstElementChild) return location.assign(url);

  offerLifetimesOfKind();
  dialog.showModal();
  content.querySelector("[name=kind]:checked")?.focus();
}

async function createLink(form) {
  await htmx.ajax("POST", form.action, { source: form, ...SWAP });
  await stylesLoaded;
  if (content.firstElementChild && !dialog.open) dialog.showModal();
  const field = content.querySelector("#link, [aria-invalid]");
  field?.focus();
  field?.select();
  return content.querySelector("#link").value;
}

async function submitForm(event) {
  const form = event.target.closest("form[data-shares]");
  const isOwnPage = form?.id === "share-form" && !dialog.contains(form);
  if (!form || isOwnPage || event.submitter?.formTarget) return;

  event.preventDefault();
  if (!dialog.contains(form)) content.replaceChildren();
  const creating = createLink(form);
  const copying = copyText(creating);
  holdButtonUntil(event, creating);
  // Without a link, the dialog shows the form's errors.
  await creating.catch(() => {});

  if (await copying) content.querySelector("[data-copied]").hidden = false;
}

/** Moves the focus, because the button is about to disappear. */
function addPaths({ target }) {
  if (!target.matches?.("[data-adds-paths]")) return;
  const field = target.form.elements.paths;
  const lines = `${field.value}\n${target.dataset.addsPaths}`.split("\n").map((line) => line.trim());
  field.value = [...new Set(lines.filter(Boolean))].join("\n");
  field.focus();
  field.dispatchEvent(new Event("input", { bubbles: true }));
}

/** Only a team view can last until it's revoked. */
function offerLifetimesOfKind() {
  const option = document.querySelector("[data-only-for-team]");
  if (!option) return;
  option.disabled = option.form.elements.kind.value !== "team";
  if (option.disabled && option.selected) option.previousElementSibling.selected = true;
}

// Text in a closed form would keep the page from reloading, and a link is shown only once.
dialog.addEventListener("close", () => content.replaceChildren());
document.addEventListener("submit", submitForm);
document.addEventListener("click", addPaths);
document.addEventListener("input", offerLifetimesOfKind);
offerLifetimesOfKind();
