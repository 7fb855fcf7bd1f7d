// The dialogs of a znode's menu. Without scripts, they are popovers. This makes them modal, and closes the menu.
const DIALOG = ".dialog--znode";

document.addEventListener("click", (event) => {
  const button = event.target.closest?.("[popovertarget]");
  const dialog = button?.popoverTargetElement;
  if (!dialog?.matches(DIALOG)) return;

  event.preventDefault();
  if (button.popoverTargetAction === "hide") {
    dialog.close();
    return;
  }
  // The dialog returns the focus to where it was, and the menu's entries are hidden by then.
  document.querySelector('[popovertarget="node-menu"]').focus();
  dialog.showModal();
});

// A download doesn't leave the page.
document.addEventListener("submit", ({ target }) => target.closest(DIALOG)?.close());
