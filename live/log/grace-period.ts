/**
 * The grace period before a cell on an unresponsive host is given up. It grows with the cell's
 * running time, because more work would be lost.
 */
export interface GracePeriod {
  readonly leastMs: number;
  readonly mostMs: number;
  /** Grace period as a fraction of the cell's running time. */
  readonly share: number;
}

export const GRACE_PERIOD: GracePeriod = { leastMs: 3_000, mostMs: 300_000, share: 0.05 };

/** For a cell that nothing could take over. Its host never pauses it. */
export const ENDLESS_GRACE: GracePeriod = {
  leastMs: Number.MAX_SAFE_INTEGER,
  mostMs: Number.MAX_SAFE_INTEGER,
  share: 0,
};

/** The grace period for a cell that had run for `ranMs` when its host stopped responding. */
export function gracePeriodMs({ leastMs, mostMs, share }: GracePeriod, ranMs: number): number {
  return Math.min(mostMs, Math.max(leastMs, ranMs * share));
}

export function isEndless(gracePeriod: GracePeriod | undefined): boolean {
  return gracePeriod?.leastMs === ENDLESS_GRACE.leastMs;
}
