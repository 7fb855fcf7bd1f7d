// /sign-in/password: takes the link's secret from the fragment, which no server sees. Without it, people paste the link.
const code = document.getElementById("field-code");
if (code) {
  code.value = location.hash.slice(1) || code.value;
  code.closest(".editor__part").hidden = code.value !== "";
}
