// Makes the text of the tiles smaller until all of them fit on the wall, so that none loses its reason.
const STEP = 0.93;
const SMALLEST = 0.25;

function fit() {
  const room = document.querySelector(".clusters");
  const tiles = document.getElementById("clusters");
  if (!tiles) return;
  for (let scale = 1; scale > SMALLEST; scale *= STEP) {
    document.body.style.setProperty("--fit", scale);
    if (tiles.offsetHeight <= room.offsetHeight) return;
  }
}

const sizes = new ResizeObserver(() => requestAnimationFrame(fit));
sizes.observe(document.getElementById("main"));
document.addEventListener("htmx:after:swap", fit);
document.fonts.ready.then(fit);
fit();
