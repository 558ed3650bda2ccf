/**
 * Live options that only a very slow or crowded machine needs. They can be set like any other, but
 * `nbos config` lists them only with `--all` or `--json`.
 */
export const INTERNAL_OPTIONS: ReadonlySet<string> = new Set([
  'collectAfterMs',
  'hostGoneMs',
  'suspectMs',
  'tickMs',
]);
