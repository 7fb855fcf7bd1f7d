// .chart-group: one of Charts stays open in this tab, because zooming and selecting servers load another page.
const KEY = "zkdash-chart-groups";
const REMEMBERED = '.chart-group[id^="group-"]';

function rememberOpenGroups() {
  const ids = [...document.querySelectorAll(`${REMEMBERED}[open]`)].map((group) => group.id);
  sessionStorage.setItem(KEY, ids.join(" "));
}

try {
  const ids = sessionStorage.getItem(KEY)?.split(" ") ?? [];
  for (const group of document.querySelectorAll(REMEMBERED)) group.open ||= ids.includes(group.id);
  document.addEventListener("toggle", ({ target }) => target.matches(REMEMBERED) && rememberOpenGroups(), true);
} catch {
  // The browser refuses storage, so the groups start folded.
}

// Not every browser unfolds the target of a link.
document.getElementById(location.hash.slice(1))?.closest(".chart-group")?.setAttribute("open", "");
