// The filter's matches among children that aren't loaded. zkdash finds them, and they join their branches as .tree__found.
import { request } from "../lib/request.js";

const tree = document.getElementById("tree");

const getLink = (entry) => entry.querySelector(":scope > .tree__row > .tree__link");
const getUrl = (entry) => getLink(entry)?.getAttribute("href");

/** Return the groups of open branches that have a row for loading more children. */
export function findIncompleteGroups() {
  const groups = [...tree.querySelectorAll(".tree__more")].map((entry) => entry.parentElement);
  return [...new Set(groups)].filter((group) => !group.closest("[hidden]"));
}

/** Add a branch's matches, and return whether these are all of them. Throws if zkdash can't search it. */
export async function addMatches(group, text, signal) {
  const query = new URLSearchParams({ tree: "more", filter: text });
  const response = await request(`${getUrl(group.parentElement)}?${query}`, { signal });
  if (!response.ok) throw new Error(response.statusText);
  const { body } = new DOMParser().parseFromString(await response.text(), "text/html");
  signal.throwIfAborted();

  const isComplete = body.querySelector(".tree__more") === null;
  const matchByUrl = new Map([...body.children].filter(getLink).map((entry) => [getUrl(entry), entry]));
  for (const entry of [...group.children]) {
    const isMatch = matchByUrl.delete(getUrl(entry));
    if (isMatch && entry.matches(".tree__found")) entry.dataset.foundBy = text;
    else if (entry.matches(".tree__found")) removeUnlessSelected(entry);
  }
  for (const entry of matchByUrl.values()) insertByName(group, entry, text);
  return isComplete;
}

function insertByName(group, entry, text) {
  entry.classList.add("tree__found");
  entry.dataset.foundBy = text;
  // Its position is only known among the matches.
  for (const name of ["aria-posinset", "aria-setsize"]) entry.firstElementChild.removeAttribute(name);

  const name = getLink(entry).textContent;
  const next = [...group.children].find((sibling) => getLink(sibling)?.textContent > name);
  group.insertBefore(entry, next ?? null);
}

function removeUnlessSelected(entry) {
  if (!entry.querySelector('[aria-selected="true"]')) entry.remove();
}

/** Remove the matches that are no longer needed: without a filter all of them, and otherwise those loaded since. */
export function removeStaleMatches(hasFilter) {
  for (const entry of tree.querySelectorAll(".tree__found")) {
    const siblings = [...entry.parentElement.children].filter((sibling) => sibling !== entry);
    if (siblings.some((sibling) => getUrl(sibling) === getUrl(entry))) entry.remove();
    else if (!hasFilter) removeUnlessSelected(entry);
  }
}
