/** Light or dark; by default as the system. */
import { effect, signal } from "@preact/signals";

const KEY = "warren.theme";
export const THEMES = ["system", "light", "dark"] as const;
export type Theme = (typeof THEMES)[number];

export const theme = signal<Theme>(THEMES.find((each) => each === localStorage.getItem(KEY)) ?? "system");
const system = matchMedia("(prefers-color-scheme: dark)");
const isSystemDark = signal(system.matches);
system.addEventListener("change", () => {
  isSystemDark.value = system.matches;
});

/** For canvases, which CSS does not reach. */
export function isDark(): boolean {
  return theme.value === "dark" || (theme.value === "system" && isSystemDark.value);
}

effect(() => {
  localStorage.setItem(KEY, theme.value);
  document.documentElement.dataset["theme"] = theme.value;
});
