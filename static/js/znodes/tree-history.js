// Each entry of the browser's history remembers the open branches, so that Back and a reload open them again.
import { expandRow, findRow } from "./tree.js";

const MAX_BRANCHES = 50;
const DEBOUNCE_MS = 200;

const tree = document.getElementById("tree");
let saveTimer = 0;

/** Return the URLs of the open branches, each after its parent. */
function listOpenBranches() {
  const links = [...tree.querySelectorAll('[aria-expanded="true"] > .tree__link')];
  return links.filter((link) => !link.closest("[hidden]")).slice(0, MAX_BRANCHES).map((link) => link.pathname);
}

function save() {
  const openBranches = listOpenBranches();
  if (String(openBranches) !== String(history.state?.openBranches)) {
    history.replaceState({ ...history.state, openBranches }, "");
  }
}

function saveSoon() {
  clearTimeout(saveTimer);
  saveTimer = setTimeout(save, DEBOUNCE_MS);
}

async function restore() {
  for (const url of history.state?.openBranches ?? []) {
    const row = findRow(url);
    if (row) await expandRow(row);
  }
}

restore().then(() => {
  new MutationObserver(saveSoon).observe(tree, { subtree: true, attributeFilter: ["aria-expanded"] });
  document.addEventListener("htmx:after:swap", saveSoon);
  // A link may leave the page before the timer fires.
  document.addEventListener("click", save, { capture: true });
});
