// [data-copy]: copies the attribute's text on click and confirms it. [data-copy-url] copies it as an absolute URL,
// [data-copy-from] copies the text found at that URL.
import { announce } from "./lib/dom.js";
import { request } from "./lib/request.js";

const CONFIRMATION_MS = 1500;
const timersByButton = new WeakMap();

document.addEventListener("click", async (event) => {
  const button = event.target.closest("[data-copy], [data-copy-url], [data-copy-from]");
  if (!button) return;

  const text = await getTextToCopy(button.dataset).catch(() => null);
  const isCopied = text !== null && await copyText(text);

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

/** Returns whether the browser allowed it. */
export async function copyText(text) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    // The clipboard API needs HTTPS or localhost.
    return copyFromHiddenField(text);
  }
}

function copyFromHiddenField(text) {
  const focused = document.activeElement;
  const field = document.createElement("textarea");
  Object.assign(field, { value: text, readOnly: true, className: "visually-hidden" });

  document.body.append(field);
  field.select();
  const isCopied = document.execCommand("copy");
  field.remove();

  focused?.focus({ preventScroll: true });
  return isCopied;
}
