import { gpusFor } from '../gpus/choice.ts';
import { returningMb, roomToSuspendMb } from '../gpus/parking.ts';
import { isOffGpu } from '../gpus/processes.ts';
import { type Execution, servedMs } from '../state/execution.ts';
import { isOnGpu, processIn } from '../state/gpu.ts';
import { URGENCY } from '../state/share.ts';
import type { State } from '../state/state.ts';
import { haveSameUser, isJobInLine } from './jobs.ts';
import { priorityOf, standingOf, weightOf } from './ranks.ts';

/** Decides whether a running cell (the victim) is suspended for a waiting cell (the claimant). */

/** Users who compete for the same GPUs swap about once in this many time slices. */
const TURN_SLICES = 10;

/**
 * When a running cell may be suspended for a waiting cell. `later` means that the waiting cell has
 * precedence but must wait, usually until the running cell's time slice ends.
 */
export type Verdict = 'now' | 'later' | 'never';

/** A cell waits this many time slices for a host that is starting, before it suspends others. */
const SCALE_OUT_SLICES = 10;

/** The weakest verdict that is of use to a claimant: 'now' if it cannot wait for its victims. */
export type Consent = Exclude<Verdict, 'never'>;

/**
 * Decides whether and when the running cell `victim` may be suspended for the waiting cell
 * `claimant`, provided that `hasRoom` holds.
 */
export function verdictOn(state: State, victim: Execution, claimant: Execution): Verdict {
  const { now, config } = state;
  const own = victim.turn!;
  const other = claimant.turn!;
  if (victim.state === 'suspending') return 'now';
  if (other.prompt === 'open' && other.urgency === URGENCY.background) return 'never';
  const isIdle = own.prompt === 'open' && config.timeSliceMs > 0;
  const givesWay = isIdle || (own.isBackground && !other.isBackground);
  if (!givesWay && !outranks(state, claimant, victim)) return 'never';
  const hasSlices = givesWay || config.timeSliceMs > 0;
  if (!hasSlices || own.refusedUntil > now + config.timeSliceMs) return 'never';
  const { since, protectedUntil } = own.slice!;
  const isBusy =
    own.pause !== undefined || own.refusedUntil > now || (protectedUntil > now && !isIdle);
  if (isBusy) return 'later';
  if (givesWay || other.urgency === URGENCY.interrupted) return 'now';
  // A new or starving cell may preempt a cell that has run one time slice in total. Other waiting
  // cells must let it run a whole slice since it last resumed.
  const ranMs = other.urgency > URGENCY.fresh ? now - since : servedMs(state, victim);
  return ranMs >= config.timeSliceMs && own.usedMb <= worthMb(state, victim) ? 'now' : 'later';
}

/** Whether the host has the memory to hold the victim's GPU state during a suspension. */
export function hasRoom(state: State, victim: Execution, claimant: Execution): boolean {
  return victim.state === 'suspending' || victim.turn!.usedMb < roomMb(state, victim, claimant);
}

export function outranks(state: State, claimant: Execution, victim: Execution): boolean {
  const { urgency, priority, standing, isBackground } = claimant.turn!;
  if (isJobInLine(claimant) && haveSameUser(state, claimant, victim)) return false;
  if (urgency <= URGENCY.starved) return true;
  if (isBackground && !victim.turn!.isBackground) return false;
  if (victim.turn!.isJob && !claimant.turn!.isJob && haveSameUser(state, claimant, victim))
    return true;
  const victimPriority = priorityOf(state, victim);
  if (priority !== victimPriority) return priority > victimPriority;
  if (urgency === URGENCY.fresh) return true;
  const victimStanding = standingOf(state, victim);
  if (standing >= victimStanding) return false;
  const { timeSliceMs, usageMemoryMs } = state.config;
  const turnGpuMillis = (claimant.need.gpuMillis * TURN_SLICES * timeSliceMs) / usageMemoryMs;
  return standing + turnGpuMillis / weightOf(state, claimant) < victimStanding;
}

/**
 * Whether the cell may be suspended before its time slice ends: it is a background cell, or it
 * waits for input from its user.
 */
export function givesWayAtOnce({ turn }: Execution): boolean {
  return turn!.isBackground || turn!.prompt === 'open';
}

/**
 * The most GPU memory that the running cell may have for another suspension to be worthwhile. Its
 * total time for parking and restoring must stay within `suspendShare` of its run time.
 */
function worthMb(state: State, victim: Execution): number {
  const { suspendShare, parkMs, unparkMs, parkGbPerS, unparkGbPerS } = state.config;
  const leftMs = suspendShare * servedMs(state, victim) - victim.turn!.overheadMs;
  return Math.floor((leftMs - parkMs - unparkMs) / (1 / parkGbPerS + 1 / unparkGbPerS));
}

/**
 * Host memory available to hold the GPU state of the running cell `victim` during a suspension. If
 * the waiting cell `claimant` is itself suspended, its memory counts as free, because it is about
 * to resume.
 */
function roomMb(state: State, victim: Execution, claimant: Execution): number {
  const host = state.hosts[victim.host]!;
  const contextsMb = gpusFor(victim.need.gpuMillis) * state.config.gpuContextMb;
  // Return at least 1 MB, so that a cell of unknown size is still offered for suspension: only its
  // host knows whether the cell uses any GPU memory.
  return Math.max(
    1,
    Math.floor(roomToSuspendMb(state, host) + returningMb(host, claimant) - contextsMb),
  );
}

/**
 * The most GPU memory that the running cell `victim` may use and still be suspended. The host
 * applies this limit, because only the host knows the cell's current memory use.
 */
export function maxMbOf(state: State, victim: Execution, claimant: Execution): number {
  const isDue = givesWayAtOnce(victim) || claimant.turn!.urgency === URGENCY.interrupted;
  return Math.min(roomMb(state, victim, claimant), isDue ? Infinity : worthMb(state, victim));
}

/**
 * Whether the cell should wait for the host that is starting for it. Running cells cannot change
 * hosts, so after a suspension two long cells would take turns while the new host stands idle.
 */
function awaitsNewHost({ config, now }: State, { nominated, waitingSince }: Execution): boolean {
  const isComing = nominated !== -1 && !config.fixed;
  return isComing && now - waitingSince < SCALE_OUT_SLICES * config.timeSliceMs;
}

export function verdictFor(
  state: State,
  victim: Execution,
  claimant: Execution,
  min: Consent,
): Verdict {
  const verdict = verdictOn(state, victim, claimant);
  if (min === 'now' && verdict !== 'now') return 'never';
  // The running cell cannot be suspended. A cell that has waited beyond `starvationMs` may still
  // reserve the host, and wait there until the running cell ends.
  if (verdict === 'never' || !hasRoom(state, victim, claimant))
    return claimant.turn!.urgency === URGENCY.starved && min === 'later' ? 'later' : 'never';
  // If the waiting cell's GPU state cannot be moved to host memory, that cell can never be
  // suspended, so a cell that it preempts would wait until it ends. Allow that only if the running
  // cell is background work or an idle shell, or the waiting cell is starving.
  const { lastReplica, lastContainer, replicas } = state.sessions[claimant.session]!;
  const host = state.hosts[replicas[lastReplica]?.host ?? -1];
  const own = host && processIn(host, lastContainer);
  const isUnparkable = own !== undefined && isOnGpu(own) && !own.canPark;
  const isIdleShell = victim.turn!.prompt === 'open' && isOffGpu(state, victim);
  const isTolerated =
    isIdleShell || victim.turn!.isBackground || claimant.turn!.urgency === URGENCY.starved;
  const canWait = !givesWayAtOnce(victim) && awaitsNewHost(state, claimant);
  return (isUnparkable || canWait) && !isTolerated ? 'never' : verdict;
}
