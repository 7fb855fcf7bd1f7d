// Keeps the screen of the wall page on, or says that the browser doesn't allow it.
const note = document.getElementById("wall-awake");

async function keepScreenAwake() {
  if (document.hidden) return;
  if (!navigator.wakeLock) {
    note.textContent = "Display may sleep: keeping it awake requires HTTPS";
    return;
  }
  try {
    await navigator.wakeLock.request("screen");
    note.textContent = "";
  } catch {
    note.textContent = "Display may sleep";
  }
}

// Browsers release the lock when the page is hidden.
document.addEventListener("visibilitychange", keepScreenAwake);
keepScreenAwake();
