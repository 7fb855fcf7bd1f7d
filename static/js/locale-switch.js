// Selects the locale for numbers and dates, in Settings and on /locale. It's saved in this browser.
import { browserLocale, savedLocale, saveLocale } from "./lib/locale.js";

const TAGS = `ar bg bn ca cs da de de-AT de-CH el en en-AU en-CA en-GB en-IE en-IN en-NZ en-US en-ZA es es-AR es-MX et eu
  fa fi fr fr-BE fr-CA fr-CH gl he hi hr hu id is it it-CH ja ko lt lv ms nb nl nl-BE pl pt pt-PT ro ru sk sl sr sv ta th
  tr uk ur vi zh zh-TW`.split(/\s+/);

function addLocaleOptions(select) {
  if (select.length > 1) return;
  const names = new Intl.DisplayNames("en", { type: "language", languageDisplay: "standard" });
  const options = TAGS.map((tag) => new Option(names.of(tag), tag, false, tag === savedLocale));
  options.sort((a, b) => a.text.localeCompare(b.text, "en"));

  select.options[0].text = `Automatic: ${names.of(browserLocale)}`;
  select.append(...options);
}

const findSwitch = () => document.getElementById("locale-switch");

document.addEventListener("beforetoggle", ({ target }) => {
  if (target.id === "settings-menu") addLocaleOptions(findSwitch());
}, { capture: true });
// A locale needs a reload, so a change alone doesn't apply it: each arrow key makes one.
document.addEventListener("change", ({ target }) => {
  if (target === findSwitch()) document.getElementById("locale-apply").hidden = target.value === savedLocale;
});
document.addEventListener("click", ({ target }) => {
  if (target.id !== "locale-apply") return;
  saveLocale(findSwitch().value);
  location.reload();
});

const form = document.getElementById("locale-form");
if (form) {
  addLocaleOptions(form.elements.locale);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    saveLocale(form.elements.locale.value);
    location.assign(form.action);
  });
}
