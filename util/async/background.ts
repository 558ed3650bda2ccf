/** Handles a promise that nobody awaits: on failure, logs `what` with the error and `fields`. */
export function runInBackground(
  log: { warn(fields: object, message: string): void },
  what: string,
  work: Promise<unknown>,
  fields: Record<string, unknown> = {},
): void {
  work.catch((error: unknown) => log.warn({ err: error, ...fields }, what));
}
