// form[data-auto-submit]: submits the form when a choice changes, unless the choice reveals a field that is still
// empty.
function reveal() {
  for (const choice of document.querySelectorAll("form[data-auto-submit] [data-reveals]")) {
    document.getElementById(choice.dataset.reveals).hidden = !choice.checked;
  }
}

document.addEventListener("change", (event) => {
  const form = event.target.closest("form[data-auto-submit]");
  if (!form) return;
  reveal();
  const revealed = document.getElementById(form.querySelector("[data-reveals]:checked")?.dataset.reveals);
  const waits = revealed && !revealed.querySelector("input").value;
  if (event.target.matches("[type=radio], [type=checkbox]") && !waits) form.requestSubmit();
});
document.addEventListener("htmx:after:swap", reveal);
reveal();
