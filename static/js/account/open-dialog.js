// [popover][data-opens]: opens with its page. Escape closes a dialog, but a click beside it doesn't: it may hold a form.
document.querySelector("[popover][data-opens]")?.showPopover();

addEventListener("keydown", ({ key }) => {
  if (key === "Escape") document.querySelector(".dialog:popover-open")?.hidePopover();
});
