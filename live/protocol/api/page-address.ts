/** The query parameters that say what the dashboard shows. They grant no access. */
export const PAGE_PARAMETERS = ['page', 'at', 'range', 'notebook', 'cell'] as const;
export type PageParameter = (typeof PAGE_PARAMETERS)[number];

/** The part of a query that says what the dashboard shows, with its `?`; '' if there is none. */
export function pageQuery(query: URLSearchParams): string {
  const kept = [...query].filter(([name]) => PAGE_PARAMETERS.some((each) => each === name));
  return kept.length === 0 ? '' : `?${new URLSearchParams(kept)}`;
}
