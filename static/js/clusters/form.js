// The form for a cluster tests the connection when a field is pasted into or left. Responses never change what is typed.
import { copyText } from "../copy.js";
import { announce } from "../lib/dom.js";
import { request } from "../lib/request.js";
import { endOfNavigation, holdButtonUntil } from "../send-once.js";

const CONNECTION_FIELDS = ["servers", "tls", "credentials", "user", "password", "admin"];
const STEPS_THAT_TEST = ["test", "save"];
const CONFIRMATION_MS = 1500;

const findForm = () => document.getElementById("cluster-form");
const isInForm = (element) => element.form?.id === "cluster-form" && !element.readOnly;

// The settings that the shown result is about.
let testedConnection = findForm() && readConnection();
let runningTest = null;
let queue = Promise.resolve();
let pointerRelease = Promise.resolve();
let isSubmitting = false;

function readConnection() {
  const fields = new FormData(findForm());
  return JSON.stringify(CONNECTION_FIELDS.map((name) => fields.get(name)));
}

/** Run one request at a time, and not during a click, whose button would move away. */
function enqueue(job) {
  queue = queue.then(() => pointerRelease).then(job).catch(showFailure);
  return queue;
}

function showFailure(error) {
  const refusal = document.getElementById("cluster-refusal");
  if (error.name === "AbortError" || !refusal) return;
  refusal.querySelector("span").textContent = error.message;
  refusal.hidden = false;
}

/** Returns the form as zkdash renders it after a step, or the URL to go to. */
async function post(step, signal) {
  const form = findForm();
  const body = new URLSearchParams([...new FormData(form), ["do", step]]);
  const response = await request(form.action, { method: "POST", body, signal, headers: { "HX-Request": "true" } });
  if (response.redirected) return { url: response.url };

  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const fresh = page.getElementById("cluster-form");
  if (!fresh) throw new Error(page.querySelector("#failure p")?.textContent ?? `zkdash responded with HTTP ${response.status}.`);
  return { fresh, isValid: response.ok };
}

async function show(fresh, { keepsResult = false } = {}) {
  await pointerRelease;
  const form = findForm();
  takeSuggestedName(form.elements, fresh.elements);
  for (const field of form.querySelectorAll(".field__input")) copyValidity(fresh.querySelector(`#${field.id}`), field);
  for (const fold of fresh.querySelectorAll("details[open]")) document.getElementById(fold.id).open = true;

  const kept = form.querySelectorAll(keepsResult ? "input, textarea, [data-of-test]" : "input, textarea");
  kept.forEach((element) => element.toggleAttribute("hx-morph-skip", true));
  await htmx.swap({ sourceElement: form, target: form, swap: "outerMorph", text: fresh.outerHTML });
  kept.forEach((element) => element.removeAttribute("hx-morph-skip"));
}

function takeSuggestedName({ name, suggested }, fresh) {
  const isTyped = name.value !== "" && name.value !== suggested.value;
  if (isTyped || !fresh.suggested.value || name.value === fresh.suggested.value) return;

  name.value = fresh.suggested.value;
  suggested.value = fresh.suggested.value;
  if (name === document.activeElement) name.select(); // so that typing replaces it
}

function copyValidity(source, field) {
  field.setAttribute("aria-describedby", source.getAttribute("aria-describedby"));
  if (source.hasAttribute("aria-invalid")) field.setAttribute("aria-invalid", "true");
  else field.removeAttribute("aria-invalid");
}

async function checkAndTest() {
  const { servers, credentials, password, saved } = findForm().elements;
  const awaitsPassword = credentials.value && !password.value && !saved.value;
  if (isSubmitting || !servers.value.trim() || awaitsPassword) return;

  const isTested = readConnection() === testedConnection;
  const { fresh, isValid } = await post("check");
  await show(fresh, { keepsResult: isTested });
  if (isTested) return;

  testedConnection = null;
  if (isValid && !isSubmitting) await takeStep("test");
}

async function takeStep(step) {
  const form = findForm();
  const connection = readConnection();
  const abort = new AbortController();
  if (step === "test") runningTest = { abort, connection };
  if (STEPS_THAT_TEST.includes(step)) {
    form.dataset.local = "testing";
    announce("Testing…");
  }

  try {
    const { url, fresh } = await post(step, abort.signal);
    if (url) {
      const leaving = endOfNavigation();
      location.assign(url);
      return leaving;
    }
    await show(fresh);
  } finally {
    runningTest = null;
    delete form.dataset.local;
  }
  const result = document.getElementById("cluster-result").textContent;
  testedConnection = result ? connection : null;
  announce(result);
}

async function copyConfiguration(button) {
  const posting = post("copy");
  const lines = posting.then(({ fresh }) => fresh.querySelector("#cluster-lines pre").textContent);
  const isCopied = await copyText(lines);

  // The lines stay in sight, with how to use them, and for browsers that block copying.
  enqueue(async () => show((await posting).fresh, { keepsResult: readConnection() === testedConnection }));
  button.dataset.local = isCopied ? "copied" : "failed";
  announce(isCopied ? "Copied" : "Nothing was copied");
  setTimeout(() => { delete button.dataset.local; }, CONFIRMATION_MS);
}

function onFieldChanged() {
  if (runningTest && runningTest.connection !== readConnection()) runningTest.abort.abort();
  enqueue(checkAndTest);
}

document.addEventListener("change", ({ target }) => {
  if (isInForm(target)) onFieldChanged();
});

document.addEventListener("input", ({ target, inputType }) => {
  if (!isInForm(target)) return;
  const confirmation = target.form.querySelector('[value="save-despite-warnings"]');
  if (confirmation) confirmation.value = "save"; // other settings may get other warnings, or need a test
  if (target.name === "name") target.form.elements.suggested.value = "";
  if (target.name === "servers" && inputType === "insertFromPaste") onFieldChanged();
});

document.addEventListener("click", ({ target }) => {
  if (!target.matches("#cluster-offer button")) return;
  target.form.elements.servers.value = target.value;
  target.form.elements.servers.focus();
  onFieldChanged();
});

document.addEventListener("keydown", (event) => {
  if (!isInForm(event.target) || event.target.name !== "servers" || event.key !== "Enter" || event.shiftKey) return;
  event.preventDefault();
  onFieldChanged();
});

document.addEventListener("submit", (event) => {
  if (event.target !== findForm()) return;
  event.preventDefault();
  if (!event.submitter) return;

  const isOutdated = event.submitter.value === "save-untested" && readConnection() !== testedConnection;
  const step = isOutdated ? "save" : event.submitter.value;
  if (step === "copy") {
    copyConfiguration(event.submitter);
    return;
  }
  isSubmitting = true;
  runningTest?.abort.abort();
  holdButtonUntil(event, enqueue(async () => {
    await takeStep(step).finally(() => { isSubmitting = false; });
    findForm().querySelector("[aria-invalid]")?.focus();
  }));
});

document.addEventListener("pointerdown", () => {
  pointerRelease = new Promise((resolve) => {
    const listening = new AbortController();
    const onRelease = () => {
      listening.abort();
      setTimeout(resolve);
    };
    for (const type of ["pointerup", "pointercancel", "contextmenu", "keydown"]) addEventListener(type, onRelease, { signal: listening.signal });
  });
});
