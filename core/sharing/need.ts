import type { Execution } from '../state/execution.ts';
import type { Claim, TrackedProcess } from '../state/gpu.ts';
import type { GpuUse, Session } from '../state/session.ts';
import type { State } from '../state/state.ts';

/** Learns from observation how much GPU memory a notebook needs. */

/** The margin above a process's peak, as a part of that peak. */
const MARGIN_SHARE = 0.05;
/** The part of a GPU that is kept free for a process whose need is unknown. */
const UNKNOWN_SHARE = 1 / 3;
/** A process counts as growing if its latest cell raised its peak by more than this part. */
const GROWTH_SHARE = 0.2;
/**
 * After an out-of-memory error, this many cells get a whole GPU unless one reaches a new peak
 * first. Users often run a small cell or two before they repeat the failed one.
 */
const ROOMY_RUNS = 3;

export function withMarginMb(peakMb: number): number {
  return Math.ceil(peakMb * (1 + MARGIN_SHARE));
}

export function gpuUseOf(session: Session): GpuUse {
  session.gpuUse ??= { peakMb: 0, earlierPeakMb: 0, roomyRuns: 0, lastRunMs: 0, usualRunMs: 0 };
  return session.gpuUse;
}

/** The memory that the cell gets if it starts on a GPU of `memoryMb`. */
export function claimOf(state: State, execution: Execution, memoryMb: number): Claim {
  const use = gpuUseOf(state.sessions[execution.session]!);
  const { peakMb, earlierPeakMb, roomyRuns } = use;
  if (roomyRuns > 0) return { needMb: memoryMb, spareMb: 0 };
  const { gpuMillis } = execution.need;
  const askedMb = gpuMillis < 1000 ? Math.floor((memoryMb * gpuMillis) / 1000) : 0;
  const needMb = Math.min(memoryMb, Math.max(askedMb, withMarginMb(peakMb)));
  if (needMb === 0) return { needMb, spareMb: Math.floor(UNKNOWN_SHARE * memoryMb) };
  const mayGrow = isGrowing(use) && execution.suspensions === 0;
  return {
    needMb,
    spareMb: mayGrow ? Math.ceil((peakMb - earlierPeakMb) * (1 + GROWTH_SHARE)) : 0,
  };
}

export function isGrowing({ peakMb, earlierPeakMb }: GpuUse): boolean {
  return peakMb > earlierPeakMb * (1 + GROWTH_SHARE);
}

/** Records a process's highest use of a GPU, and raises the claim of its running cell to match. */
export function observePeak(state: State, proc: TrackedProcess, peakMb: number): void {
  gpuUseOf(state.sessions[proc.session]!).peakMb = peakMb;
  if (proc.claim === undefined || state.config.gpuSharing === 'plain') return;
  proc.claim = raisedClaim(proc.claim, peakMb);
}

/**
 * The claim of a running cell whose process has reached `peakMb`. Growth uses up the spare room.
 */
export function raisedClaim({ needMb, spareMb }: Claim, peakMb: number): Claim {
  const raisedMb = Math.max(needMb, withMarginMb(peakMb));
  return { needMb: raisedMb, spareMb: Math.max(0, spareMb - (raisedMb - needMb)) };
}

/**
 * Forgets a notebook's peak memory. Keeps `roomyRuns`, because users often restart the kernel after
 * an out-of-memory error, and the repeated cell still needs a whole GPU.
 */
export function forgetPeak({ sessions }: State, session: number): void {
  const use = sessions[session]?.gpuUse;
  if (use === undefined) return;
  use.peakMb = 0;
  use.earlierPeakMb = 0;
}

export function noteStart(session: Session): void {
  const use = gpuUseOf(session);
  use.earlierPeakMb = use.peakMb;
  use.roomyRuns = Math.max(0, use.roomyRuns - 1);
}

export function noteEnd(session: Session, ranMs: number): void {
  const use = gpuUseOf(session);
  use.usualRunMs = Math.min(use.lastRunMs, ranMs);
  use.lastRunMs = ranMs;
  // `roomyRuns` equals ROOMY_RUNS only if the cell that just ended ran out of memory.
  if (use.roomyRuns < ROOMY_RUNS && use.peakMb > use.earlierPeakMb) use.roomyRuns = 0;
}

export function noteExhausted(session: Session): void {
  gpuUseOf(session).roomyRuns = ROOMY_RUNS;
}
