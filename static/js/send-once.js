// Every POST form is safe to send twice: its button does nothing until the outcome of the last press is known.
// A script that sends a form itself passes its work to `holdButtonUntil`.

// Browsers without the Navigation API don't say that loading was stopped.
const MAX_LOADING_MS = 30000;

const heldButtons = new WeakSet();

const findButton = (submitEvent) => submitEvent.submitter ?? submitEvent.target;
const isPost = (form, button) => (button.getAttribute("formmethod") ?? form.getAttribute("method")) === "post";

/** Ignore the button of a submit event until `outcome` has settled. */
export function holdButtonUntil(submitEvent, outcome) {
  const button = findButton(submitEvent);
  const release = () => heldButtons.delete(button);
  heldButtons.add(button);
  outcome.then(release, release);
}

/** Call this before a navigation starts. It resolves when the next page is there, or won't come. */
export function endOfNavigation() {
  return new Promise((resolve) => {
    addEventListener("pagehide", resolve, { once: true });
    window.navigation?.addEventListener("navigate", ({ signal }) => signal.addEventListener("abort", resolve), { once: true });
    setTimeout(resolve, MAX_LOADING_MS);
  });
}

// If the response is quick, the second half of a double click lands on whichever button is there by then.
addEventListener("click", (event) => {
  const button = event.target.closest?.("button");
  if (event.detail > 1 && button?.type === "submit" && button.form && isPost(button.form, button)) event.preventDefault();
}, { capture: true });

addEventListener("submit", (event) => {
  if (!heldButtons.has(findButton(event))) return;
  event.preventDefault();
  event.stopImmediatePropagation();
}, { capture: true });

addEventListener("submit", (event) => {
  const button = findButton(event);
  const leavesPage = !event.defaultPrevented && !button.formTarget;
  if (leavesPage && isPost(event.target, button)) holdButtonUntil(event, endOfNavigation());
});

document.addEventListener("htmx:before:request", ({ detail: { ctx } }) => {
  if (ctx.sourceEvent?.type !== "submit" || ctx.request.method !== "POST") return;
  holdButtonUntil(ctx.sourceEvent, new Promise((resolve) => {
    ctx.sourceElement.addEventListener("htmx:finally:request", resolve, { once: true });
  }));
});
