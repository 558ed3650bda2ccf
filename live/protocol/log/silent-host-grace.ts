/** How long a host may be silent before its running cell can be given up, as a START stores it. */
export interface GracePeriod {
  readonly leastMs: number;
  /** Not read. The log's format requires `mostMs` and `share`. */
  readonly mostMs: number;
  readonly share: number;
}

export function fixedGracePeriod(ms: number): GracePeriod {
  return { leastMs: ms, mostMs: ms, share: 0 };
}

export const DEFAULT_GRACE_PERIOD = fixedGracePeriod(3_000);

/** For a cell that nothing could take over. Its host never pauses it. */
export const ENDLESS_GRACE = fixedGracePeriod(Number.MAX_SAFE_INTEGER);

export function isEndless(gracePeriod: GracePeriod | undefined): boolean {
  return gracePeriod?.leastMs === ENDLESS_GRACE.leastMs;
}
