// [data-state]: briefly highlights a row when its state changes.
import { flipped } from "./lib/motion.js";

const rows = ".cluster, .fleet__row, .server, .facts";
new MutationObserver((changes) => {
  const changed = changes.filter(({ target, oldValue }) => target.matches(rows) && target.dataset.state !== oldValue);
  new Set(changed.map(({ target }) => target)).forEach(flipped);
}).observe(document.getElementById("main"), { attributes: true, attributeFilter: ["data-state"], attributeOldValue: true, subtree: true });
