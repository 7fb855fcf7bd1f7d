// Sending one form doesn't lose the notes that are half written in the page's other forms.
const KEY = "zkdash-drafts";
const NOTE = "[data-holds-input] :is([name=note], [name=text])";

const findNotes = () => [...document.querySelectorAll(NOTE)];
const identify = (field) => `${field.form.getAttribute("action")} ${field.name}`;

addEventListener("submit", ({ target: form }) => {
  const drafts = findNotes().filter((field) => field.form !== form && field.value);
  if (drafts.length) sessionStorage.setItem(KEY, JSON.stringify(drafts.map((field) => [identify(field), field.value])));
});

function restoreDrafts() {
  const drafts = new Map(JSON.parse(sessionStorage.getItem(KEY)));
  sessionStorage.removeItem(KEY);
  for (const field of findNotes().filter((each) => !each.value && drafts.has(identify(each)))) {
    field.value = drafts.get(identify(field));
    field.closest("details")?.setAttribute("open", "");
    field.dispatchEvent(new Event("input", { bubbles: true }));
  }
}

addEventListener("DOMContentLoaded", () => document.querySelector(NOTE) && restoreDrafts());
