// /sign-in/password: takes the link's secret from the fragment, which no server sees. Without it, people paste the link.
const code = document.getElementById("field-code");
code.value = location.hash.slice(1) || code.value;
code.closest(".editor__part").hidden = code.value !== "";

// A newer link for the same person differs only in its fragment, so the browser wouldn't load it.
addEventListener("hashchange", () => location.reload());
if (location.hash) showRefusal();

/** Replace the form if the link no longer works. If zkdash doesn't respond, the form stays, and is checked when it's sent. */
async function showRefusal() {
  const body = new URLSearchParams({ code: code.value, action: "check" });
  const text = await fetch(code.form.action, { method: "POST", body }).then((response) => response.text()).catch(() => "");
  const page = new DOMParser().parseFromString(text, "text/html");
  const refusal = page.getElementById("link-refusal");
  if (!refusal) return;

  document.title = page.title;
  code.closest(".sign-in").replaceWith(refusal);
}
