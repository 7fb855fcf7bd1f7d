// The form of a receiver: recognises its URL, says what its scope covers, sends a test and copies its lines without leaving the page.
import { copyText } from "../copy.js";
import { announce } from "../lib/dom.js";
import { request } from "../lib/request.js";
import { holdButtonUntil } from "../send-once.js";

const TYPING_PAUSE_MS = 400;
const SCOPE_FIELDS = ["scope", "paths", "leave_to_teams", "send", "choose", "clusters", "pattern", "name"];

const find = (id) => document.getElementById(id);
let checkTimer = 0;
let checking = new AbortController();
let adviceTimer = 0;
let advising = new AbortController();
let testing = new AbortController();

/** Return the page that pressing a button would lead to. Throws if that isn't the form, or if it's no longer wanted. */
async function press(form, action, signal) {
  const body = new URLSearchParams([...new FormData(form), ["action", action]]);
  const response = await request(form.getAttribute("action"), { method: "POST", body, signal, headers: { Accept: "text/html" } });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  signal?.throwIfAborted();
  if (!page.getElementById("receiver-form")) throw new Error(`zkdash refused this (HTTP ${response.status}). Reload the page.`);
  return { page, isValid: response.ok };
}

function takeContents(page, id) {
  find(id).replaceChildren(...page.getElementById(id).childNodes);
}

function showFailure(error) {
  if (error.name === "AbortError") return;
  find("receiver-result").replaceChildren(Object.assign(document.createElement("p"), { className: "fact--bad", textContent: error.message }));
}

/** Show the form with its errors, as after a plain submit. */
function showRefusal(page) {
  cancelScopeAdvice();
  const suggestion = find("field-name").dataset.suggestion;
  find("receiver-form").replaceWith(page.getElementById("receiver-form"));
  // The page only holds its updates while a field differs from its default.
  const url = find("field-url");
  Object.assign(url, { defaultValue: "", value: url.value });
  if (suggestion) find("field-name").dataset.suggestion = suggestion;
  const wrong = find("receiver-form").querySelector(".field__wrong:not(.receiver__warning)");
  (wrong?.closest(".editor__part").querySelector("input, textarea") ?? find("receiver-result")).focus();
}

/** A URL that is still being typed isn't called wrong. */
async function checkUrl(form, { isComplete }) {
  checking = new AbortController();
  const { page } = await press(form, "check", checking.signal);
  if (!isComplete) page.getElementById("field-url-wrong")?.remove();

  const hasUrl = form.elements.url.value.trim() !== "";
  const isSavedUrlKept = !hasUrl && page.getElementById("field-url").readOnly;
  if (isSavedUrlKept) {
    find("field-url-note").textContent = "The saved URL stays";
    return find("url-advice").replaceChildren();
  }

  takeContents(page, "field-url-note");
  takeContents(page, "url-advice");
  find("field-url").ariaInvalid = find("field-url-wrong") ? "true" : null;
  find("field-url").setAttribute("aria-describedby", `field-url-note${find("field-url-wrong") ? " field-url-wrong" : ""}`);
  find("secret-part").toggleAttribute("data-needed", page.getElementById("secret-part").hasAttribute("data-needed"));
  suggestName(page.getElementById("url-advice").dataset.suggestedName);
  if (hasUrl) announce(find("field-url-note").textContent.trim());
}

function suggestName(suggestion) {
  const field = find("field-name");
  const isTyped = field.value !== "" && field.value !== field.dataset.suggestion;
  if (isTyped || field === document.activeElement) return;
  field.value = suggestion;
  field.dataset.suggestion = suggestion;
}

function onUrlChanged(form, { isComplete }) {
  clearTimeout(checkTimer);
  checking.abort();
  // Without it, only the hints are missing.
  checkTimer = setTimeout(() => checkUrl(form, { isComplete }).catch(() => {}), isComplete ? 0 : TYPING_PAUSE_MS);
}

/** What is unchanged stays, because it may have the focus, or be under the pointer. */
function showScopeAdvice(page) {
  const focusedPath = document.activeElement.name === "add_path" ? document.activeElement.value : "";
  for (const id of ["paths-advice", "owner-advice", "receiver-overlaps"]) {
    if (find(id) && page.getElementById(id) && !find(id).isEqualNode(page.getElementById(id))) takeContents(page, id);
  }
  find("field-paths").ariaInvalid = null;
  find("field-paths").setAttribute("aria-describedby", "field-paths-note");
  if (focusedPath) ([...document.getElementsByName("add_path")].find(({ value }) => value === focusedPath) ?? find("field-paths")).focus();
}

function cancelScopeAdvice() {
  clearTimeout(adviceTimer);
  advising.abort();
  advising = new AbortController();
}

function onScopeChanged(form, { isTyping }) {
  cancelScopeAdvice();
  const update = () => press(form, "check", advising.signal).then(({ page }) => showScopeAdvice(page));
  adviceTimer = setTimeout(() => update().catch(() => {}), isTyping ? TYPING_PAUSE_MS : 0);
}

/** The path is added at once, so that a quick click on Save receiver includes it. */
function addPath(button) {
  const field = find("field-paths");
  field.value = [field.value.trimEnd(), button.value].filter(Boolean).join("\n");
  field.focus();
  button.remove();
  field.dispatchEvent(new Event("input", { bubbles: true }));
}

async function sendTest(form, action) {
  testing.abort();
  testing = new AbortController();
  const pressed = press(form, action, testing.signal);
  withdrawSaveAnyway();
  find("receiver-result").replaceChildren(find("receiver-sending").content.cloneNode(true));

  const { page, isValid } = await pressed;
  if (!isValid) return showRefusal(page);
  takeContents(page, "receiver-result");
  find("receiver-result").focus();
}

async function copyLines(form) {
  const pressed = press(form, "copy");
  const copying = copyText(pressed.then(({ page }) => page.querySelector("#receiver-lines pre").textContent));
  const [{ page, isValid }, isCopied] = await Promise.all([pressed, copying]);
  if (!isValid) return showRefusal(page);

  takeContents(page, "receiver-lines");
  if (isCopied) find("receiver-lines").querySelector("span").prepend("Copied. ");
  announce(isCopied ? "Copied" : "The browser blocked copying");
}

/** Warnings were about what the form had before. */
function withdrawSaveAnyway() {
  const button = find("receiver-save");
  if (button.value === "save") return;
  Object.assign(button, { value: "save", textContent: "Save receiver" });
  find("receiver-result").replaceChildren();
}

document.addEventListener("input", ({ target, inputType }) => {
  if (target.form?.id !== "receiver-form") return;
  withdrawSaveAnyway();
  find("receiver-lines").replaceChildren();
  if (target.name === "name") target.dataset.suggestion = "";
  if (["url", "secret", "remove_secret"].includes(target.name)) {
    testing.abort();
    find("receiver-result").replaceChildren();
  }
  if (target.name === "url") onUrlChanged(target.form, { isComplete: inputType === "insertFromPaste" });
  if (SCOPE_FIELDS.includes(target.name)) onScopeChanged(target.form, { isTyping: Boolean(inputType) });
});

document.addEventListener("change", ({ target }) => {
  if (target.id === "field-url") onUrlChanged(target.form, { isComplete: true });
});

document.addEventListener("submit", (event) => {
  const { target: form, submitter } = event;
  if (form.id === "receiver-form" && submitter?.name === "add_path") {
    event.preventDefault();
    return addPath(submitter);
  }
  if (form.id !== "receiver-form" || !["test", "copy"].includes(submitter?.value)) return;
  event.preventDefault();
  holdButtonUntil(event, (submitter.value === "copy" ? copyLines(form) : sendTest(form, submitter.value)).catch(showFailure));
});
