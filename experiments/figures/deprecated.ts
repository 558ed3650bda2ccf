/** Figures that are also written under an earlier file name, because programs of users copy them. */
export const DEPRECATED_FIGURES = [
  { name: 'subscription-ratio', use: 'subscription' },
  { name: 'season-subscription-ratio', use: 'season-subscription' },
  { name: 'tornado-saved_pct', use: 'tornado-saved_share' },
] as const;

/** The deprecated names of a figure. */
export function deprecatedNamesOf(figure: string): string[] {
  return DEPRECATED_FIGURES.filter(({ use }) => use === figure).map(({ name }) => name);
}
