/** Chooses the processes that end when memory is short. All sizes are in MB. */

/** Memory is short when less than this share of it is available. */
const RESERVE_SHARE = 0.1;
/** Kernels idle for less than this keep their processes, because they would soon be woken again. */
export const MIN_IDLE_MS = 60_000;
/** Room for a verification is less urgent, so two people who take turns do not evict each other. */
const MIN_IDLE_FOR_VERIFYING_MS = 600_000;
/**
 * If hibernating all idle kernels would still leave a host short of memory, they hibernate only if
 * that raises the host's available memory by at least this fraction.
 */
const MIN_GAIN_SHARE = 0.5;

/** Processes that can end together. */
export interface Candidate {
  readonly mb: number;
  readonly idleMs: number;
  /** Lower levels end first. */
  readonly keepLevel: number;
}

export interface MemoryState {
  readonly totalMb: number;
  /** Includes the memory of processes that are ending. */
  readonly availableMb: number;
  /** The size of each kernel that will soon be loaded into a second process for verification. */
  readonly verifyMb: readonly number[];
}

export function isShort({ totalMb, availableMb }: Omit<MemoryState, 'verifyMb'>): boolean {
  return availableMb < totalMb * RESERVE_SHARE;
}

/** The candidates that should end now. */
export function chooseToEnd<Each extends Candidate>(
  { totalMb, availableMb, verifyMb }: MemoryState,
  candidates: readonly Each[],
): Each[] {
  const idleFor = (ms: number): Each[] =>
    candidates
      .filter(({ idleMs }) => idleMs >= ms)
      .sort((a, b) => a.keepLevel - b.keepLevel || b.idleMs - a.idleMs);
  const reserveMb = totalMb * RESERVE_SHARE;
  const longIdle = idleFor(MIN_IDLE_FOR_VERIFYING_MS);
  // A verification needs all of its memory at once, so make room for the largest one that can fit.
  const goals = verifyMb.flatMap((mb) => [mb + reserveMb, mb]);
  const goalMb = Math.max(0, ...goals.filter((mb) => mb <= availableMb + sizeOf(longIdle)));
  if (goalMb > reserveMb) return fewest(longIdle, goalMb - availableMb);

  const idle = idleFor(MIN_IDLE_MS);
  const lackingMb = reserveMb - availableMb;
  const gains = sizeOf(idle) >= Math.min(lackingMb, availableMb * MIN_GAIN_SHARE);
  return gains ? fewest(idle, lackingMb) : [];
}

/** Chooses candidates that free `lackingMb`. Spares unneeded candidates, starting from the last. */
function fewest<Each extends Candidate>(ordered: readonly Each[], lackingMb: number): Each[] {
  let spareMb = sizeOf(ordered) - lackingMb;
  const chosen: Each[] = [];
  for (const each of ordered.toReversed())
    if (each.mb <= spareMb) spareMb -= each.mb;
    else chosen.unshift(each);
  return chosen;
}

function sizeOf(candidates: readonly Candidate[]): number {
  return candidates.reduce((sum, { mb }) => sum + mb, 0);
}
