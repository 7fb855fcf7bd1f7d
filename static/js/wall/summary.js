// The summary at the top of the wall page: the number of clusters in each state, and the time.
import { now } from "../lib/clock.js";
import { clock } from "../time.js";

const sum = document.getElementById("wall-sum");
const shown = document.getElementById("wall-clock");
const WORDS = { lost: "lost", suspended: "degraded", connecting: "connecting", connected: "fine" };

function count() {
  const all = document.getElementById("groups") ?? document.getElementById("board"); // with many clusters, only some have a row as well
  const levels = [...all.querySelectorAll("[data-display-state]")].map((one) => one.dataset.displayState);
  const found = Object.keys(WORDS).map((each) => [levels.filter((one) => one === each).length, each]).filter(([number]) => number);
  sum.textContent = found.map(([number, level]) => `${number} ${WORDS[level]}`).join(", ") || "no clusters";
  sum.dataset.worst = document.querySelector(".cluster--lost") ? "lost" : found[0]?.[1] ?? "none"; // critical problems are red, too
}

function tick() { shown.textContent = clock(new Date(now())); }

document.addEventListener("htmx:after:swap", count);
setInterval(tick, 1000);
count();
tick();
