export const BACKGROUND_COLOR = '#ffffff';
export const TEXT_COLOR = '#1f2328';
export const MUTED_COLOR = '#59636e';
export const GRID_COLOR = '#d1d9e0';
export const OPTION_LOWERED_COLOR = '#4a87f4';
export const OPTION_RAISED_COLOR = '#b68f06';

export const FONT =
  "system-ui, -apple-system, 'Segoe UI', 'Helvetica Neue', Arial, 'DejaVu Sans', sans-serif";

/** Every colour that figures use on white paper, and the one that replaces it on a dark screen. */
const ON_DARK: Readonly<Record<string, string>> = {
  [BACKGROUND_COLOR]: '#0d1117',
  [TEXT_COLOR]: '#e6edf3',
  [MUTED_COLOR]: '#9198a1',
  [GRID_COLOR]: '#30363d',
  '#949494': '#b1b1b1',
  '#c83603': '#f8701a',
  '#4a87f4': '#35a4f9',
  '#107f63': '#68ffc4',
  '#800d66': '#ba619e',
  '#6b3bc3': '#8433df',
  '#b68f06': '#f4d307',
  '#571009': '#bb1f29',
};

export function darkModeColor(color: string): string {
  return ON_DARK[color] ?? color;
}

/**
 * CSS rules that recolour `svg` in dark mode. Colours stay plain attributes, so that viewers
 * without CSS support draw the light version.
 */
export function darkModeCss(svg: string): string {
  const rules = Object.entries(ON_DARK)
    .filter(([light]) => svg.includes(`"${light}"`))
    .map(([light, dark]) => `[fill="${light}"]{fill:${dark}}[stroke="${light}"]{stroke:${dark}}`);
  return `@media screen and (prefers-color-scheme:dark){${rules.join('')}}`;
}
