// When a page may reload by itself: not in a loop, and not if that loses what somebody has typed.
const STORAGE_KEY = "zkdash.sign-in-reload";
const MIN_SIGN_IN_INTERVAL_MS = 60000;

const editedFields = new Set();
let hasWorked = false;

export function noteThatPageWorks() {
  hasWorked = true;
}

/** Searches and filters only count while they have the focus. */
export function hasTypedText() {
  return [...editedFields].some((field) => field.isConnected && field.value !== field.defaultValue
    && (field === document.activeElement || field.form?.method === "post"));
}

/** Load the page again, so that a sign-in proxy can renew its session. `url` is where the user wanted to go. */
export function reloadToSignIn(url) {
  // Sign-in providers refuse frames, and several tabs that sign in at once overwrite each other's cookies.
  if (window !== top || document.hidden || !hasWorked || hasTypedText() || !claimSignInReload()) return;
  if (url) location.assign(url);
  else location.reload();
}

function claimSignInReload() {
  try {
    if (Math.abs(Date.now() - sessionStorage.getItem(STORAGE_KEY)) < MIN_SIGN_IN_INTERVAL_MS) return false;
    sessionStorage.setItem(STORAGE_KEY, Date.now());
    return true;
  } catch {
    return false;
  }
}

document.addEventListener("input", ({ target }) => {
  if (target.matches("textarea, input:not([type=checkbox], [type=radio])")) editedFields.add(target);
});
