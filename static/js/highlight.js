// [data-state]: briefly highlights a row when its state changes, and a problem when it appears.
import { highlight } from "./lib/motion.js";

const ROWS = ".fleet__row, .server, .facts";
const findProblems = () => [...document.querySelectorAll("article.trouble[id]")];
let problemIds = findProblems().map(({ id }) => id);

function highlightChangedRows(mutations) {
  const changedRows = new Set();
  for (const { target, oldValue } of mutations) {
    if (target.matches(ROWS) && target.dataset.state !== oldValue) changedRows.add(target);
  }
  changedRows.forEach(highlight);
}

function highlightNewProblems() {
  const problems = findProblems();
  problems.filter(({ id }) => !problemIds.includes(id)).forEach(highlight);
  problemIds = problems.map(({ id }) => id);
}

new MutationObserver(highlightChangedRows).observe(document.getElementById("main"), {
  attributeFilter: ["data-state"],
  attributeOldValue: true,
  subtree: true,
});
document.addEventListener("htmx:after:swap", highlightNewProblems);
