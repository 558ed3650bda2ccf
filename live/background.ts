/** For work that nobody waits for: when it fails, `what` is logged with the error and `fields`. */
export function inBackground(
  log: { warn(fields: object, message: string): void },
  what: string,
  work: Promise<unknown>,
  fields: Record<string, unknown> = {},
): void {
  work.catch((error: unknown) => log.warn({ err: error, ...fields }, what));
}
