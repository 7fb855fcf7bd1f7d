// /locale: selects the locale for numbers and dates, which is saved in this browser.
import { browserLocale, savedLocale, saveLocale } from "../lib/locale.js";

const form = document.getElementById("locale-form");

function addLocaleOptions(select) {
  const names = new Intl.DisplayNames("en", { type: "language", languageDisplay: "standard" });
  const tags = select.dataset.locales.split(" ");
  const options = tags.map((tag) => new Option(names.of(tag), tag, false, tag === savedLocale));
  options.sort((a, b) => a.text.localeCompare(b.text, "en"));

  select.options[0].text = `Automatic: ${names.of(browserLocale)}`;
  select.append(...options);
}

if (form) {
  addLocaleOptions(form.elements.locale);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    saveLocale(form.elements.locale.value);
    location.assign(form.action);
  });
}
