// The colour theme: the system's, unless the user has chosen one.

export const THEMES = ["system", "light", "dark"];
const THEME = "reckon.theme";

export const savedTheme = () => localStorage.getItem(THEME) ?? "system";

export function applyTheme(theme: string) {
  localStorage.setItem(THEME, theme);
  document.documentElement.dataset.theme = theme;
}
