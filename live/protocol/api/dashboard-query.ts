/** The query parameters that say what the dashboard shows. They grant no access. */
export const DASHBOARD_QUERY_PARAMETERS = [
  'page',
  'at',
  'range',
  'whatif',
  'notebook',
  'cell',
] as const;
export type DashboardQueryParameter = (typeof DASHBOARD_QUERY_PARAMETERS)[number];

/** The part of a query that says what the dashboard shows, with its `?`; '' if there is none. */
export function dashboardQueryString(query: URLSearchParams): string {
  const kept = [...query].filter(([name]) =>
    DASHBOARD_QUERY_PARAMETERS.some((each) => each === name),
  );
  return kept.length === 0 ? '' : `?${new URLSearchParams(kept)}`;
}
