// If the pane beside the tree says that the cluster is unavailable, it loads its znode as soon as that has changed.
import { request } from "../lib/request.js";
import { loadZnode } from "./tree.js";

const RETRY_DELAY_MS = 2000;
const TEMPORARY_STATUSES = [429, 503];

let retryTimer = 0;

const findFailure = () => document.querySelector("#node > #failure");

function retrySoon() {
  clearTimeout(retryTimer);
  if (TEMPORARY_STATUSES.includes(Number(findFailure()?.dataset.status))) retryTimer = setTimeout(retry, RETRY_DELAY_MS);
}

/** HEAD leaves the message alone, which screen readers would otherwise repeat. */
async function retry() {
  const failure = findFailure();
  const url = location.pathname + location.search;
  const response = await request(url, { method: "HEAD" }).catch(() => null);

  const isSuperseded = failure !== findFailure() || document.querySelector("#node.htmx-request") !== null;
  if (response && !TEMPORARY_STATUSES.includes(response.status) && !isSuperseded) loadZnode(url, { push: "false" });
  retrySoon();
}

document.addEventListener("htmx:after:swap", ({ detail }) => {
  if (detail.ctx?.target?.id === "node") retrySoon();
});
