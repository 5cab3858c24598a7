// The light and the dark theme.  The dashboard and its book share the choice, also between open tabs.

const root = document.documentElement;
const DARK = matchMedia("(prefers-color-scheme: dark)");

function applyTheme() {
  root.dataset.theme = localStorage.theme ?? (DARK.matches ? "dark" : "light");
}

export function switchTheme() {
  localStorage.theme = root.dataset.theme === "dark" ? "light" : "dark";
  applyTheme();
}

DARK.addEventListener("change", applyTheme);
addEventListener("storage", applyTheme);
applyTheme();
