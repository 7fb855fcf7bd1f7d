// [data-in-frame]: is shown only if another page embeds this one.
for (const element of document.querySelectorAll("[data-in-frame]")) element.hidden = window === top;
