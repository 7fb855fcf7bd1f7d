// form[data-filters]: hides rows that don't match, as the server does without JavaScript. In its field, Enter opens the
// first row, and the down arrow moves to it. The arrows then move between the rows.
import { hasModifier, setText } from "./lib/dom.js";

const FORM = "form[data-filters]";
const VISIBLE_ROW = "[data-find]:not([hidden])";

function applyFilter() {
  const form = document.querySelector(FORM);
  if (!form) return;

  const list = document.getElementById(form.dataset.filters);
  const words = readWords(form);
  hideOtherRows(list, words);
  showCounts(form, list, words.length > 0);
  for (const link of document.querySelectorAll("a[data-keeps-filter]")) link.href = addFilterToUrl(link.href, form);
}

/** A row's text has its state as the word ":state". */
function readWords(form) {
  const words = form.elements.q.value.toLowerCase().split(/\s+/).filter(Boolean);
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

function showCounts(form, list, isFiltered) {
  for (const label of list.querySelectorAll("[data-shown]")) {
    const count = label.closest("section").querySelectorAll(VISIBLE_ROW).length;
    label.textContent = isFiltered ? `${count} of ` : "";
  }

  const total = list.querySelectorAll(VISIBLE_ROW).length;
  const result = total ? `${total} found` : "No matches";
  setText(form.querySelector("[data-found]"), isFiltered ? result : "");
}

function findRowLinks(form) {
  const links = document.getElementById(form.dataset.filters).querySelectorAll("[data-step]");
  return [...links].filter((link) => link.offsetParent);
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

document.addEventListener("input", ({ target }) => {
  if (!target.form?.matches(FORM)) return;
  applyFilter();
  history.replaceState(history.state, "", addFilterToUrl(location.href, target.form));
});
document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!form.matches(FORM)) return;
  event.preventDefault();
  if (form.elements.q.value.trim()) findRowLinks(form)[0]?.click();
});
document.addEventListener("keydown", moveFocus);
document.addEventListener("change", ({ target }) => {
  if (target.matches("select") && target.form?.matches(FORM)) target.form.submit();
});
document.addEventListener("htmx:after:swap", applyFilter);
applyFilter();
