import type { Config } from '../config/options.ts';
import { type DirtyMarks, markUserDirty } from './dirty-marks.ts';
import type { TrackedProcess } from './gpu.ts';

/** A user's fair-share settings and recent usage. Averages are in GPU-millis. Plain data. */
export interface UserShare {
  /** the user's number; below 0 for a session whose user is not known */
  readonly user: number;
  weight: number;
  priority: number;
  /**
   * thousandths of a GPU that the user's running cells hold; background cells are weighted by the
   * option `backgroundCharge`
   */
  charged: number;
  /** the user's recent GPU usage, in thousandths of a GPU: a moving average of `charged` */
  lately: number;
  /**
   * The user's recent queue jumping: a moving average of the GPUs, in thousandths, that the user's
   * cells got for their first time slice. Above a limit, the user's new cells lose their
   * precedence.
   */
  early: number;
  /** when the moving averages `lately` and `early` were last updated */
  at: number;
  /** the latest time up to `at` at which `charged` was above 0; -1 or absent if there was none */
  readonly chargedAt?: number;
}

/** Why a waiting cell comes before others, the strongest reason first. */
export const URGENCY = { interrupted: 0, starved: 1, fresh: 2, none: 3, background: 4 } as const;

/** A cell's hold on its GPUs, from its start or resumption until it gives them back. */
export interface TimeSlice {
  /** when the cell last got its GPUs */
  readonly since: number;
  /** thousandths of a GPU that this cell now adds to its user's usage, `UserShare.charged` */
  charged: number;
  /**
   * End of the time slice that was charged in advance to the user's allowance for jumping the queue
   * (`UserShare.early`); -1 for none. A cell that stops sooner is refunded the rest.
   */
  earlyUntil: number;
  /**
   * time before which the cell is not suspended, because it got its GPUs only after a very long
   * wait or in order to handle an interrupt
   */
  protectedUntil: number;
}

/** A stop of a cell's code, from the request to suspend it until its host reports that it runs. */
export interface ExecutionPause {
  readonly since: number;
  /** bit set of the GPUs that the cell needs in order to resume; 0 while it still has them */
  readonly devices: number;
}

/** An execution's state for fair sharing and suspension. Plain data. */
export interface FairShareState {
  isBackground: boolean;
  /** Set for a job of `nbos run`, which comes after its user's cells and earlier jobs. */
  isJob?: true;
  /**
   * The cell's `URGENCY` level; lower is more urgent. Like `priority` and `standing` below, it is a
   * sort key of the wait queue, updated when its user is ranked and not while the cell runs.
   */
  urgency: number;
  priority: number;
  /** see `standingOf`; cells with lower values come first */
  standing: number;
  /** set while the cell has its GPUs */
  slice: TimeSlice | undefined;
  /** set while the cell's code stands still */
  pause: ExecutionPause | undefined;
  /** set while the cell is queued for an allocation; see `GpuMemoryAwaited.neededMb` */
  awaitedMb?: number | undefined;
  /** set with `awaitedMb` if the process is loading its variables, and so cannot be parked yet */
  isLoading?: true | undefined;
  /**
   * Set once an allocation has waited for neighbours to give way: the length of the waits that have
   * ended, and the cell's `activeRunMs` when the current one began.
   */
  room?: { readonly earlierMs: number; readonly sinceRunMs: number | undefined };
  /** total length of the cell's earlier suspensions */
  suspendedMs: number;
  /** total time spent moving the cell's GPU memory to host memory and back, for suspensions */
  overheadMs: number;
  /** the cell's GPU memory without CUDA contexts, as last reported by its host */
  usedMb: number;
  /**
   * The cell is neither suspended nor resumed before this time. Set when its host refuses a
   * suspension, and when a restarted scheduler takes over the suspended cell.
   */
  refusedUntil: number;
  /**
   * Progress of a user's interrupt, which a paused process cannot handle. `waits`: the first
   * interrupt, which resumes the cell with top urgency. `served`: the cell has resumed.
   * `waits-again`: the cell was interrupted during a later suspension.
   */
  interrupt: 'none' | 'waits' | 'served' | 'waits-again';
  /**
   * State of the cell's input prompt or breakpoint. `open`: the cell waits for its user, so it may
   * be suspended for any other cell. `answered`: the user replied while the cell was suspended, so
   * the cell queues like a new one.
   */
  prompt?: 'open' | 'answered';
}

/** The standing of a user who has used no GPU: less than the logarithm of any positive number. */
const NO_USAGE = -1_000;

export function newFairShareState(isBackground: boolean, isJob = false): FairShareState {
  const turn: FairShareState = {
    isBackground,
    urgency: URGENCY.none,
    priority: 0,
    standing: NO_USAGE,
    slice: undefined,
    pause: undefined,
    awaitedMb: undefined,
    isLoading: undefined,
    suspendedMs: 0,
    overheadMs: 0,
    usedMb: 0,
    refusedUntil: 0,
    interrupt: 'none',
  };
  if (isJob) turn.isJob = true;
  return turn;
}

interface ShareContext {
  readonly config: Config;
  readonly now: number;
  readonly shares: Map<number, UserShare>;
  readonly marks: DirtyMarks;
}

/** Time constant of the moving average `UserShare.early`, as a number of time slices. */
const EARLY_SLICES = 30;

/**
 * The session's user id for fair sharing. A session without a known user gets its own negative id.
 */
export function fairShareUserOf({
  id,
  user,
}: {
  readonly id: number;
  readonly user: number;
}): number {
  return user === -1 ? -1 - id : user;
}

/**
 * A copy of the user's share, with its averages as of now. The stored share stays as it is: the
 * decay is approximate, so storing it would make usage depend on how often it is read.
 */
export function currentUserShare(state: ShareContext, user: number): Readonly<UserShare> {
  const { config, now, shares } = state;
  const share = shares.get(user);
  if (share === undefined)
    return {
      user,
      weight: 1,
      priority: 0,
      charged: 0,
      lately: 0,
      early: 0,
      at: now,
      chargedAt: -1,
    };
  const { weight, priority, charged, at } = share;
  const lately = currentUsageAverage(state, share);
  const early = share.early * decayFactor(now - at, EARLY_SLICES * Math.max(1, config.timeSliceMs));
  const chargedAt = charged > 0 ? now : (share.chargedAt ?? -1);
  return { user, weight, priority, charged, lately, early, at: now, chargedAt };
}

/** The moving average `lately` of a stored share, as of now. */
export function currentUsageAverage(
  { config, now }: ShareContext,
  { lately, charged, at }: UserShare,
): number {
  const kept = decayFactor(now - at, config.usageMemoryMs);
  return lately * kept + charged * (1 - kept);
}

/**
 * A sort key that orders users by their recent usage for each unit of weight. It is the logarithm
 * of that usage as it would have been at time 0. The usage of all users without a GPU decays at one
 * rate, so their keys do not change, and keys that were computed at different times are comparable.
 */
export function standingOf(state: ShareContext, user: number): number {
  const stored = state.shares.get(user);
  if (stored === undefined) return NO_USAGE;
  const { lately, weight, at } = stored.charged === 0 ? stored : currentUserShare(state, user);
  return Math.max(NO_USAGE, Math.log(lately / weight) + at / state.config.usageMemoryMs);
}

/**
 * Brings the user's stored GPU usage averages up to the current time, and returns the stored record
 * for the caller to change.
 */
export function refreshUserShare(state: ShareContext, user: number): UserShare {
  const share = currentUserShare(state, user);
  state.shares.set(user, share);
  markUserDirty(state, user);
  return share;
}

/** Sets the thousandths of a GPU that a process on a shared GPU adds to its user's usage. */
export function setProcessUsageCharge(
  state: ShareContext,
  session: Parameters<typeof fairShareUserOf>[0],
  proc: TrackedProcess,
  gpuMillis: number,
): void {
  const { charged = 0 } = proc;
  if (charged === gpuMillis) return;
  const share = refreshUserShare(state, fairShareUserOf(session));
  share.charged = Math.max(0, share.charged + gpuMillis - charged);
  proc.charged = gpuMillis;
}

/**
 * How much of a user's allowance for jumping the queue (`UserShare.early`) is used by running on
 * these GPUs for `slices` time slices.
 */
export function queueJumpCost(gpuMillis: number, slices: number): number {
  return (gpuMillis * slices) / EARLY_SLICES;
}

/** Nearly e^(-ms / memoryMs), without `Math.exp`, whose last bit differs between engines. */
export function decayFactor(ms: number, memoryMs: number): number {
  let kept = 1 / (1 + ms / memoryMs / 256);
  for (let times = 0; times < 8; times++) kept *= kept;
  return kept;
}
