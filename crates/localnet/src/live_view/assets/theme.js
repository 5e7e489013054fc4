// The switch between light and dark. The system's setting applies until it is used.

import { byId, onClick, setAttributes, setText } from "./dom.js";

const system = matchMedia("(prefers-color-scheme: dark)");
const root = document.documentElement;
const otherTheme = () => ((root.dataset.theme ?? (system.matches ? "dark" : "light")) === "dark" ? "light" : "dark");
const showLabel = () => setText(byId("theme"), otherTheme() === "dark" ? "Dark theme" : "Light theme");

/** @returns {Storage | null} Null if the browser blocks storage. */
function storage() {
  try {
    return localStorage;
  } catch {
    return null;
  }
}

export function initTheme() {
  setAttributes(root, { "data-theme": storage()?.getItem("theme") ?? null });
  showLabel();
  system.addEventListener("change", showLabel);
  onClick("theme", () => {
    root.dataset.theme = otherTheme();
    storage()?.setItem("theme", root.dataset.theme);
    showLabel();
  });
}
