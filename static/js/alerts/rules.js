// /alerts/rules: unfolds the rule that the URL's anchor names, and loads the editor of a rule when it's unfolded.
import { opensElsewhere } from "../lib/dom.js";

const linksByEditor = new WeakMap();

function unfoldAnchor() {
  const rule = document.querySelector(".rule:target");
  if (!rule) return;
  rule.open = true;
  rule.scrollIntoView();
}

/** If that fails, the editor keeps its link to a page that says why. */
function loadEditor({ target }) {
  const editor = target.matches(".rule[open]") && target.querySelector(".rule__editor:not(:has(form))");
  if (!editor) return;
  linksByEditor.set(editor, editor.querySelector("a") ?? linksByEditor.get(editor));
  htmx.ajax("GET", editor.dataset.url, { target: editor, swap: "innerHTML show:none", push: "false" }).catch(() => {});
}

/** An editor that came with its page leaves that page instead. */
function cancel(event) {
  const editor = event.target.closest?.("[data-cancels]")?.closest(".rule__editor");
  if (!linksByEditor.has(editor) || opensElsewhere(event)) return;
  event.preventDefault();
  const rule = editor.closest(".rule");
  rule.open = false;
  editor.replaceChildren(linksByEditor.get(editor));
  rule.querySelector("summary").focus();
}

/** From now on, the editor's result says what is wrong. */
function clearErrors({ target }) {
  const form = target.closest(".rule__edit");
  for (const error of form?.querySelectorAll(".rule__wrong") ?? []) error.remove();
  for (const field of form?.querySelectorAll("[aria-invalid]") ?? []) field.removeAttribute("aria-invalid");
}

document.addEventListener("input", clearErrors);
document.addEventListener("toggle", loadEditor, { capture: true });
document.addEventListener("click", cancel);
addEventListener("hashchange", unfoldAnchor);
addEventListener("pageshow", unfoldAnchor);
