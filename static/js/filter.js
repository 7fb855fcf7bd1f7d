// form[data-filters]: hides rows that don't match, as the server does without JavaScript.
import { setText } from "./lib/dom.js";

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
  if (event.target.matches(FORM)) event.preventDefault();
});
document.addEventListener("change", ({ target }) => {
  if (target.matches("select") && target.form?.matches(FORM)) target.form.submit();
});
document.addEventListener("htmx:after:swap", applyFilter);
applyFilter();
