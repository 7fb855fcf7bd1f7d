// form[data-filters]: hides rows that don't match, as the server does without JavaScript. In its field, Enter opens the
// first row, and the down arrow moves to it. The arrows then move between the rows. [data-repeats-rows] is filtered like
// a row, but doesn't count as one.
// form[data-takes-selectors]: only the server reads selectors. It leaves out the rows that they don't match, and says
// in [data-words] which words remain to be filtered by here. A click on a tag in the list adds it to the filter.
import { hasModifier, opensElsewhere, setText } from "./lib/dom.js";
import { changeLiveQuery } from "./live.js";

const FORM = "form[data-filters]";
const VISIBLE_ROW = "[data-find]:not([hidden], [data-repeats-rows])";
// Every selector has one of these.
const MAY_BE_SELECTOR = /[=~(*]/;
const TYPING_DEBOUNCE_MS = 200;
const findSelectorNote = () => document.querySelector("[data-words]");
// Once it has been asked, the server must also hear that the selector is gone.
let asksServer = Boolean(findSelectorNote());
let typingTimer = 0;

function applyFilter() {
  const form = document.querySelector(FORM);
  if (!form) return;

  const list = document.getElementById(form.dataset.filters);
  const words = readWords(form);
  hideOtherRows(list, words);
  announceCount(form, list, words.length > 0);
  for (const link of document.querySelectorAll("a[data-keeps-filter]")) link.href = addFilterToUrl(link.href, form);
}

/** A row's text has its state as the word ":state". */
function readWords(form) {
  const text = findSelectorNote()?.dataset.words ?? form.elements.q.value;
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const state = form.elements.state?.value;
  if (state) words.push(`:${state}`);
  return words;
}

function hideOtherRows(list, words) {
  for (const row of list.querySelectorAll("[data-find]")) {
    const text = row.dataset.find.toLowerCase();
    row.hidden = !words.every((word) => text.includes(word));
  }
  for (const group of list.querySelectorAll("[data-group]")) group.hidden = !group.querySelector(VISIBLE_ROW);
}

function announceCount(form, list, isFiltered) {
  const total = list.querySelectorAll(VISIBLE_ROW).length;
  const result = total ? `${total} found` : "No matches";
  setText(form.querySelector("[data-found]"), isFiltered || findSelectorNote() ? result : "");
}

function findRowLinks(form) {
  const links = document.getElementById(form.dataset.filters).querySelectorAll("[data-step]");
  return [...links].filter((link) => link.offsetParent && !link.closest("[data-repeats-rows]"));
}

function moveFocus(event) {
  const form = document.querySelector(FORM);
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!form || !step || hasModifier(event)) return;

  const stops = [form.elements.q, ...findRowLinks(form)];
  const index = stops.indexOf(event.target);
  if (index < 0) return;
  event.preventDefault();
  stops[index + step]?.focus();
}

function addFilterToUrl(href, form) {
  const url = new URL(href);
  const parameters = { q: form.elements.q.value.trim(), state: form.elements.state?.value };
  for (const [name, value] of Object.entries(parameters)) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  return url;
}

function askServerIfNeeded(form) {
  asksServer ||= "takesSelectors" in form.dataset && MAY_BE_SELECTOR.test(form.elements.q.value);
  if (!asksServer) return;
  clearTimeout(typingTimer);
  typingTimer = setTimeout(changeLiveQuery, TYPING_DEBOUNCE_MS, (page) => addFilterToUrl(page, form).search);
}

function addTagToFilter(event) {
  const link = event.target.closest?.("#board a[data-tag]");
  if (!link || opensElsewhere(event)) return;
  event.preventDefault();
  const url = new URL(location.href);
  url.searchParams.set("tag", link.textContent);
  location.assign(url);
}

document.addEventListener("input", ({ target }) => {
  if (!target.form?.matches(FORM)) return;
  applyFilter();
  history.replaceState(history.state, "", addFilterToUrl(location.href, target.form));
  askServerIfNeeded(target.form);
});
document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!form.matches(FORM)) return;
  event.preventDefault();
  // The rows may not be those of a selector yet.
  const text = form.elements.q.value.trim();
  if (text && !(asksServer && MAY_BE_SELECTOR.test(text))) findRowLinks(form)[0]?.click();
});
document.addEventListener("click", addTagToFilter);
document.addEventListener("keydown", moveFocus);
document.addEventListener("change", ({ target }) => {
  if (target.matches("select") && target.form?.matches(FORM)) target.form.submit();
});
document.addEventListener("htmx:after:swap", applyFilter);
applyFilter();
