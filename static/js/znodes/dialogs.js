// The dialogs of a znode's menu. Without scripts, they are popovers. This makes them modal, and closes the menu.
import { request } from "../lib/request.js";

const DIALOG = ".dialog--znode";
const FIRST_POLL_DELAY_MS = 250;
const MAX_POLL_DELAY_MS = 5000;
const MAX_POLLS = 720;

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
document.addEventListener("submit", ({ target }) => {
  target.closest(DIALOG)?.close();
  if (!target.closest("#node-export")) return;

  const [ticket] = crypto.getRandomValues(new Uint32Array(1));
  Object.assign(target.elements.ticket, { value: ticket, disabled: false });
  showSkippedZnodes(`${target.action}?skipped_by=${ticket}`);
});

/** A page can't read its download, so it asks what the export has skipped, until that has ended. */
async function showSkippedZnodes(url) {
  for (let poll = 0; poll < MAX_POLLS; poll++) {
    await new Promise((resolve) => setTimeout(resolve, Math.min(FIRST_POLL_DELAY_MS * 2 ** poll, MAX_POLL_DELAY_MS)));
    const response = await request(url).catch(() => null);
    if (response === null || response.status === 202) continue;
    if (response.status !== 200) return;

    const dialog = new DOMParser().parseFromString(await response.text(), "text/html").querySelector(DIALOG);
    document.getElementById(dialog.id)?.remove();
    document.body.append(dialog);
    dialog.showModal();
    return;
  }
}
