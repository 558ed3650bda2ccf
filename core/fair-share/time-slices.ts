import { wholeGpuCount } from '../gpus/gpu-choice.ts';
import { hostMbForSuspension, mbFreedOnResume } from '../gpus/parking-budget.ts';
import { isLongCellWithoutGpuMemory } from '../gpus/process-tracking.ts';
import type { PreemptionObjection } from '../state/cell-plan-types.ts';
import { activeRunMs, type Execution } from '../state/execution.ts';
import { isOnGpu, processInContainer } from '../state/gpu.ts';
import type { SchedulerState } from '../state/state.ts';
import { fairShareUserOf, URGENCY } from '../state/user-fair-share.ts';
import { haveSameUser, mustJobWaitBehindUser } from './job-order.ts';
import { userPriorityOfCell, userWeightOfCell, weightedUsageOf } from './ranks.ts';

/** Decides whether a running cell (the victim) is suspended for a waiting cell (the claimant). */

/** Users who compete for the same GPUs swap about once in this many time slices. */
const TURN_SLICES = 10;

/**
 * When a running cell may be suspended for a waiting cell. `later` means that the waiting cell has
 * precedence but must wait, usually until the running cell's time slice ends.
 */
export type PreemptionVerdict = 'now' | 'later' | 'never';

/** A cell waits this many time slices for a host that is starting, before it suspends others. */
const SCALE_OUT_SLICES = 10;

/** The weakest verdict that is of use to a claimant: 'now' if it cannot wait for its victims. */
export type WeakestUsefulVerdict = Exclude<PreemptionVerdict, 'never'>;

/** Whether the objection ends by itself, so that the waiting cell may reserve GPUs in advance. */
function isPassing(objection: PreemptionObjection): boolean {
  return objection === 'under-way' || objection === 'time-slice' || objection === 'slow-to-park';
}

/**
 * Why the running cell `victim` may not be suspended for `claimant` now, judged by rank and time
 * slice alone.
 */
function objectionInTurn(
  state: SchedulerState,
  victim: Execution,
  claimant: Execution,
): PreemptionObjection | undefined {
  const { now, config } = state;
  const own = victim.turn!;
  const other = claimant.turn!;
  if (victim.state === 'suspending') return undefined;
  if (other.prompt === 'open' && other.urgency === URGENCY.background) return 'prompt';
  const isIdle = own.prompt === 'open' && config.timeSliceMs > 0;
  const givesWay = isIdle || (own.isBackground && !other.isBackground);
  if (!givesWay && config.timeSliceMs === 0) return other.isBackground ? 'background' : 'no-turns';
  if (own.refusedUntil > now + config.timeSliceMs) return 'unparkable';
  const byRank = givesWay ? undefined : objectionByRank(state, claimant, victim);
  if (byRank !== undefined) return byRank;
  return objectionByTime(state, victim, givesWay ? URGENCY.interrupted : other.urgency);
}

/** Why it is too early to suspend the running cell for a waiting cell of this urgency. */
export function objectionByTime(
  state: SchedulerState,
  victim: Execution,
  urgency: number,
): PreemptionObjection | undefined {
  const { now, config } = state;
  const own = victim.turn!;
  const { since, protectedUntil } = own.slice!;
  if (protectedUntil > now && !(own.prompt === 'open' && config.timeSliceMs > 0))
    return 'time-slice';
  if (own.pause !== undefined || own.refusedUntil > now) return 'under-way';
  if (urgency === URGENCY.interrupted) return undefined;
  // A new or starving cell may preempt a cell that has run one time slice in total. Other waiting
  // cells must let it run a whole slice since it last resumed.
  const ranMs = urgency > URGENCY.fresh ? now - since : activeRunMs(state, victim);
  if (ranMs < config.timeSliceMs) return 'time-slice';
  return own.usedMb <= worthMb(state, victim) ? undefined : 'slow-to-park';
}

/** Whether the host has the memory to hold the victim's GPU state during a suspension. */
function hasRoom(state: SchedulerState, victim: Execution, claimant: Execution): boolean {
  return victim.state === 'suspending' || victim.turn!.usedMb < roomMb(state, victim, claimant);
}

/**
 * Why the waiting cell `claimant` does not outrank the running cell `victim`; undefined if it does.
 */
function objectionByRank(
  state: SchedulerState,
  claimant: Execution,
  victim: Execution,
): PreemptionObjection | undefined {
  const { urgency, priority, isBackground } = claimant.turn!;
  const isOwn = haveSameUser(state, claimant, victim);
  if (isOwn && mustJobWaitBehindUser(claimant)) return 'own-work';
  if (urgency <= URGENCY.starved) return undefined;
  if (isBackground && !victim.turn!.isBackground) return 'background';
  if (isOwn && victim.turn!.isJob && !claimant.turn!.isJob) return undefined;
  const victimPriority = userPriorityOfCell(state, victim);
  if (priority !== victimPriority) return priority > victimPriority ? undefined : 'priority';
  if (urgency === URGENCY.fresh) return undefined;
  const victimUsage = weightedUsageOf(state, victim);
  if (weightedUsageAfterSlice(state, claimant) < victimUsage) return undefined;
  if (isOwn) return 'own-work';
  if (weightedUsageOf(state, claimant) <= victimUsage) return 'equal-use';
  return userWeightOfCell(state, claimant) === userWeightOfCell(state, victim)
    ? 'more-use'
    : 'more-of-share';
}

/**
 * The `weightedUsageOf` the waiting cell's user after the cell has had a turn. The GPUs that the
 * user has, or is about to get, count too. Usage follows them slowly, so a user with many waiting
 * cells would otherwise take every GPU at once, and lose them all again a minute later.
 */
export function weightedUsageAfterSlice(state: SchedulerState, claimant: Execution): number {
  const { timeSliceMs, usageMemoryMs } = state.config;
  const user = fairShareUserOf(state.sessions[claimant.session]!);
  let gpuMillis = claimant.need.gpuMillis + (state.shares.get(user)?.charged ?? 0);
  for (const each of state.nominees)
    if (each !== claimant && each.nomination!.isDue && haveSameUser(state, each, claimant))
      gpuMillis += each.need.gpuMillis;
  const turnGpuMillis = (gpuMillis * TURN_SLICES * timeSliceMs) / usageMemoryMs;
  return weightedUsageOf(state, claimant) + turnGpuMillis / userWeightOfCell(state, claimant);
}

/**
 * Whether the cell may be suspended before its time slice ends: it is a background cell, or it
 * waits for input from its user.
 */
export function isPreemptibleAtOnce({ turn }: Execution): boolean {
  return turn!.isBackground || turn!.prompt === 'open';
}

/**
 * The most GPU memory that the running cell may have for another suspension to be worthwhile. Its
 * total time for parking and restoring must stay within `suspendShare` of its run time.
 */
function worthMb(state: SchedulerState, victim: Execution): number {
  const { suspendShare, parkMs, unparkMs, parkGbPerS, unparkGbPerS } = state.config;
  const leftMs = suspendShare * activeRunMs(state, victim) - victim.turn!.overheadMs;
  return Math.floor((leftMs - parkMs - unparkMs) / (1 / parkGbPerS + 1 / unparkGbPerS));
}

/**
 * Host memory available to hold the GPU state of the running cell `victim` during a suspension. If
 * the waiting cell `claimant` is itself suspended, its memory counts as free, because it is about
 * to resume.
 */
function roomMb(state: SchedulerState, victim: Execution, claimant: Execution): number {
  const host = state.hosts[victim.host]!;
  const contextsMb = contextsMbOf(state, victim);
  // Return at least 1 MB, so that a cell of unknown size is still offered for suspension: only its
  // host knows whether the cell uses any GPU memory.
  return Math.max(
    1,
    Math.floor(hostMbForSuspension(state, host) + mbFreedOnResume(host, claimant) - contextsMb),
  );
}

export function contextsMbOf({ config }: SchedulerState, { need }: Execution): number {
  return wholeGpuCount(need.gpuMillis) * config.gpuContextMb;
}

/**
 * The most GPU memory that the running cell `victim` may use and still be suspended. The host
 * applies this limit, because only the host knows the cell's current memory use.
 */
export function maxSuspendableMb(
  state: SchedulerState,
  victim: Execution,
  claimant: Execution,
): number {
  const isDue = isPreemptibleAtOnce(victim) || claimant.turn!.urgency === URGENCY.interrupted;
  return Math.min(roomMb(state, victim, claimant), isDue ? Infinity : worthMb(state, victim));
}

/**
 * Whether the cell should wait for the host that is starting for it. Running cells cannot change
 * hosts, so after a suspension two long cells would take turns while the new host stands idle.
 */
function awaitsNewHost(
  { config, now }: SchedulerState,
  { nominated, waitingSince }: Execution,
): boolean {
  const isComing = nominated !== -1 && !config.fixed;
  return isComing && now - waitingSince < SCALE_OUT_SLICES * config.timeSliceMs;
}

/**
 * Why the waiting cell `claimant` should not preempt `victim`, even when its turn is due. Undefined
 * if there is no such reason.
 */
function objectionOfClaimant(
  state: SchedulerState,
  victim: Execution,
  claimant: Execution,
): PreemptionObjection | undefined {
  const isIdleShell = victim.turn!.prompt === 'open' && isLongCellWithoutGpuMemory(state, victim);
  if (isIdleShell || victim.turn!.isBackground || claimant.turn!.urgency === URGENCY.starved)
    return undefined;
  // If the waiting cell's GPU state cannot be moved to host memory, that cell can never be
  // suspended, so a cell that it preempts would wait until it ends.
  const { lastReplica, lastContainer, replicas } = state.sessions[claimant.session]!;
  const host = state.hosts[replicas[lastReplica]?.host ?? -1];
  const own = host && processInContainer(host, lastContainer);
  const isUnparkable = own !== undefined && isOnGpu(own) && !own.canPark;
  if (isUnparkable && !claimant.turn!.isLoading) return 'own-unparkable';
  return !isPreemptibleAtOnce(victim) && awaitsNewHost(state, claimant) ? 'new-host' : undefined;
}

/**
 * Why the running cell `victim` may not be suspended now for the waiting cell `claimant`. Undefined
 * if it may be suspended.
 */
export function preemptionObjection(
  state: SchedulerState,
  victim: Execution,
  claimant: Execution,
): PreemptionObjection | undefined {
  const inTurn = objectionInTurn(state, victim, claimant);
  if (inTurn !== undefined && !isPassing(inTurn)) return inTurn;
  if (!hasRoom(state, victim, claimant)) return 'no-ram';
  return objectionOfClaimant(state, victim, claimant) ?? inTurn;
}

export function preemptionVerdictFor(
  state: SchedulerState,
  victim: Execution,
  claimant: Execution,
  min: WeakestUsefulVerdict,
): PreemptionVerdict {
  // Fast path: most victims are within their time slice, so skip the check of the host's memory.
  if (min === 'now' && objectionInTurn(state, victim, claimant) !== undefined) return 'never';
  const objection = preemptionObjection(state, victim, claimant);
  if (objection === undefined) return 'now';
  // A cell that has waited beyond `starvationMs` may reserve the GPUs of a cell that cannot be
  // suspended, and wait there until that cell ends.
  const mayAwait = isPassing(objection) || claimant.turn!.urgency === URGENCY.starved;
  return min === 'later' && mayAwait ? 'later' : 'never';
}
