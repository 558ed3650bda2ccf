/** Exponential backoff: `firstMs`, multiplied by `factor` for each retry so far, up to `maxMs`. */
export function backoffMs(
  firstMs: number,
  retries: number,
  maxMs = Number.POSITIVE_INFINITY,
  factor = 2,
): number {
  return Math.min(maxMs, firstMs * factor ** retries);
}
