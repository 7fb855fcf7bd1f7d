// Closes the page of a share link that has ended.
let isClosed = false;

/** The content goes first, because zkdash may delay the page that says why. */
export function closePage() {
  // Another reload would cancel the one that is waiting.
  if (isClosed) return;
  isClosed = true;

  document.querySelectorAll("dialog").forEach((dialog) => dialog.close());
  for (const element of document.body.children) element.style.display = "none";
  document.title = "Link unavailable";
  document.body.style.display = "block";
  document.body.append(Object.assign(document.createElement("p"), { className: "main", textContent: document.title }));
  location.reload();
}

document.addEventListener("zkdash:link-ended", closePage);
