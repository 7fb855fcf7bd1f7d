// Closes a snapshot when its link has ended. It asks for its stylesheet, because that doesn't count as a visit.
import "./content.js";
import { closePage } from "./ended.js";

const CHECK_INTERVAL_MS = 20000;
// zkdash only throttles links that it rejects.
const REJECTED = [410, 429];

async function checkLink() {
  if (document.hidden) return;
  const url = document.querySelector("link[rel=stylesheet]").href;
  const response = await fetch(url, { method: "HEAD" }).catch(() => null);
  if (response?.headers.has("Zkdash-Response") && REJECTED.includes(response.status)) closePage();
}

setInterval(checkLink, CHECK_INTERVAL_MS);
// Also when Back restores the page from the browser's cache.
document.addEventListener("visibilitychange", checkLink);
