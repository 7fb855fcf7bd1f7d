// form[data-filters]: hides rows that don't match, as the server does without JavaScript.
const FORM = "form[data-filters]";

function filter() {
  const form = document.querySelector(FORM);
  if (!form) return;
  const state = form.elements.state?.value ?? "";
  const words = form.elements.q.value.toLowerCase().split(/\s+/).concat(state && `:${state}`).filter(Boolean);
  const all = document.getElementById(form.dataset.filters);
  for (const row of all.querySelectorAll("[data-find]")) {
    const text = row.dataset.find.toLowerCase();
    row.hidden = !words.every((word) => text.includes(word));
  }
  for (const group of all.querySelectorAll("[data-group]")) group.hidden = !group.querySelector("[data-find]:not([hidden])");
  const count = all.querySelectorAll("[data-find]:not([hidden])").length;
  for (const one of all.querySelectorAll("[data-shown]")) {
    one.textContent = words.length ? `${one.closest("section").querySelectorAll("[data-find]:not([hidden])").length} of ` : "";
  }
  for (const link of all.querySelectorAll("a[data-keeps-filter]")) link.href = withFilter(link.href, form);
  const found = form.querySelector("[data-found]");
  const said = words.length ? (count ? `${count} found` : "No matches") : "";
  if (found.textContent !== said) found.textContent = said;
}

function withFilter(url, form) {
  const address = new URL(url);
  for (const [name, value] of [["q", form.elements.q.value.trim()], ["state", form.elements.state?.value]]) {
    if (value) address.searchParams.set(name, value);
    else address.searchParams.delete(name);
  }
  return address;
}

document.addEventListener("input", ({ target }) => {
  if (!target.form?.matches(FORM)) return;
  filter();
  history.replaceState(history.state, "", withFilter(location.href, target.form));
});
document.addEventListener("submit", (event) => { if (event.target.matches(FORM)) event.preventDefault(); });
document.addEventListener("change", ({ target }) => { if (target.matches("select") && target.form?.matches(FORM)) target.form.submit(); });
document.addEventListener("htmx:after:swap", filter);
filter();
