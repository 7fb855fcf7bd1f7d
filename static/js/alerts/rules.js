// /alerts/rules: unfolds the groups while there is a filter, and the rule that the URL's anchor names.
function unfoldAnchor() {
  const rule = document.querySelector(".rule:target");
  if (!rule) return;
  rule.open = true;
  rule.closest(".rule-group")?.setAttribute("open", "");
  rule.scrollIntoView();
}

document.addEventListener("input", ({ target }) => {
  if (!target.form?.matches("[data-filters]")) return;
  for (const group of document.querySelectorAll(".rule-group")) group.open = target.value.trim() !== "";
});
addEventListener("hashchange", unfoldAnchor);
addEventListener("pageshow", unfoldAnchor);
