// [data-state]: briefly highlights a row when its state changes, and a problem when it appears.
import { flipped } from "./lib/motion.js";

const rows = ".cluster, .fleet__row, .server, .facts";
new MutationObserver((changes) => {
  const changed = changes.filter(({ target, oldValue }) => target.matches(rows) && target.dataset.state !== oldValue);
  new Set(changed.map(({ target }) => target)).forEach(flipped);
}).observe(document.getElementById("main"), { attributes: true, attributeFilter: ["data-state"], attributeOldValue: true, subtree: true });

const problems = () => [...document.querySelectorAll("article.cluster[id]")];
let knownProblems = new Set(problems().map(({ id }) => id));
document.addEventListener("htmx:after:swap", () => {
  problems().filter(({ id }) => !knownProblems.has(id)).forEach(flipped);
  knownProblems = new Set(problems().map(({ id }) => id));
});
