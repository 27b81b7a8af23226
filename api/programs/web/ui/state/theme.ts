// The colour theme: the system's, unless the user has chosen one.

const THEMES = ["system", "light", "dark"];
const THEME = "reckon.theme";

export const nextTheme = (theme: string) => THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length] ?? "system";

export const savedTheme = () => localStorage.getItem(THEME) ?? "system";

export function applyTheme(theme: string) {
  localStorage.setItem(THEME, theme);
  document.documentElement.dataset.theme = theme;
}
