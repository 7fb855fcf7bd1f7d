// The list of clusters in the rail, with pinned and recently visited ones.
const ALIVE = `path=${document.querySelector(".rail__brand").pathname}; max-age=31536000; samesite=strict`;
const MOST_RECENT = 6; // one more than the server shows, because the current cluster may be pinned
const side = document.querySelector(".side");

const read = (name) => document.cookie.match(`(?:^|; )zkdash-${name}=([^;]*)`)?.[1].split("~").filter(Boolean) ?? [];
const write = (name, clusters) => { document.cookie = `zkdash-${name}=${clusters.join("~")}; ${ALIVE}`; };

const { cluster } = document.body.dataset;
if (cluster) write("recent", [cluster, ...read("recent").filter((one) => one !== cluster)].slice(0, MOST_RECENT));

side.addEventListener("click", (event) => {
  const name = event.target.closest("[data-pin]")?.dataset.pin;
  if (!name) return;
  const pinned = read("pinned");
  write("pinned", pinned.includes(name) ? pinned.filter((one) => one !== name) : [...pinned, name]);
  location.reload();
});
// Live updates are the same for all pages, so a new entry doesn't say that it's the cluster of this one.
document.addEventListener("htmx:after:swap", () => document.getElementById(`side-${cluster}`)?.querySelector("a").setAttribute("aria-current", "page"));
side.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
