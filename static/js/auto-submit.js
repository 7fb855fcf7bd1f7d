// form[data-auto-submit]: submits the form when a choice changes. What is typed is submitted with Enter, or when the
// focus leaves the form.
// [data-applied-in-place]: around a field that its page's own script applies. Leaving it submits nothing.
const FORM = "form[data-auto-submit]";
const formsWithTypedText = new WeakSet();

document.addEventListener("change", ({ target }) => {
  const form = target.closest(FORM);
  if (!form || target.closest("[data-applied-in-place]")) return;

  const isChoice = target.matches("select, [type=radio], [type=checkbox]");
  if (isChoice) form.requestSubmit();
  else formsWithTypedText.add(form);
});

document.addEventListener("focusout", ({ target, relatedTarget }) => {
  const form = target.closest?.(FORM);
  if (!formsWithTypedText.has(form) || form.contains(relatedTarget)) return;

  const hasOtherPlans = relatedTarget?.closest("a, button, dialog") || !document.hasFocus();
  if (!hasOtherPlans) form.requestSubmit();
});

document.addEventListener("submit", (event) => formsWithTypedText.delete(event.target));

// These forms, and form[data-short-url], leave empty fields out of the URL.
document.addEventListener("formdata", ({ target, formData }) => {
  if (!target.matches("[data-short-url], [data-auto-submit]")) return;
  for (const [name, value] of [...formData]) {
    if (value === "") formData.delete(name);
  }
});
