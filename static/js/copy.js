// [data-copy]: copies the attribute's text on click and confirms it. [data-copy-url] copies it as an absolute URL,
// [data-copy-from] copies the text found at that URL.
import { announce } from "./lib/dom.js";
import { request } from "./lib/request.js";

const CONFIRMATION_MS = 1500;
const timersByButton = new WeakMap();

document.addEventListener("click", async (event) => {
  const button = event.target.closest("[data-copy], [data-copy-url], [data-copy-from]");
  if (!button) return;

  const loading = getTextToCopy(button.dataset);
  const isCopied = await copyText(loading);
  const text = await loading.catch(() => null);

  button.dataset.local = isCopied ? "copied" : "failed";
  if (text === null) announce("The text couldn't be loaded");
  else announce(isCopied ? "Copied" : "The browser blocked copying");
  clearTimeout(timersByButton.get(button));
  timersByButton.set(button, setTimeout(() => { delete button.dataset.local; }, CONFIRMATION_MS));
});

async function getTextToCopy({ copy, copyUrl, copyFrom }) {
  if (!copyFrom) return copy ?? new URL(copyUrl, location.href).href;

  const response = await request(copyFrom);
  if (!response.ok) throw new Error(response.statusText);
  return response.text();
}

/** Copy a text or a promise of one, and return whether that worked. Safari allows it only during the click itself. */
export async function copyText(text) {
  const blob = Promise.resolve(text).then((loaded) => new Blob([loaded], { type: "text/plain" }));
  blob.catch(() => {});
  try {
    await navigator.clipboard.write([new ClipboardItem({ "text/plain": blob })]);
    return true;
  } catch {
    // The clipboard API needs HTTPS or localhost.
    return Promise.resolve(text).then(copyFromHiddenField, () => false);
  }
}

function copyFromHiddenField(text) {
  const focused = document.activeElement;
  const field = document.createElement("textarea");
  Object.assign(field, { value: text, readOnly: true, className: "visually-hidden" });

  // Outside an open dialog, nothing can be selected.
  (document.querySelector("dialog:modal") ?? document.body).append(field);
  field.select();
  const isCopied = document.execCommand("copy");
  field.remove();

  focused?.focus({ preventScroll: true });
  return isCopied;
}
