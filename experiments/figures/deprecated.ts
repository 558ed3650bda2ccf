import type { Figure } from './figure.ts';

/** Figures that are also written under an old file name, because users' programs copy them. */
export const DEPRECATED_FIGURES = [
  { name: 'subscription-ratio', use: 'subscription' },
  { name: 'season-subscription-ratio', use: 'season-subscription' },
  { name: 'tornado-saved_pct', use: 'tornado-saved_share' },
] as const;

/** The deprecated names of a figure. */
export function deprecatedNamesOf(figure: string): string[] {
  return DEPRECATED_FIGURES.filter(({ use }) => use === figure).map(({ name }) => name);
}

/**
 * A figure of a user's study, given as one finished SVG document.
 * @deprecated Return a `Figure`, which has a `draw` function, instead.
 */
export interface SvgFigure extends Pick<Figure, 'name' | 'title'> {
  readonly svg: string;
}

/** Converts a deprecated `SvgFigure` into a `Figure`. */
export function presentFigure(figure: Figure | SvgFigure): Figure {
  if ('draw' in figure) return figure;
  const { name, title, svg } = figure;
  return { name, title, caption: '', policies: [], draw: () => [svg] };
}
