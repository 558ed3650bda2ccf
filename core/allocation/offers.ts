import { contextMbOf, occupiedMb, occupies, roomMb } from '../gpus/booking.ts';
import { moveMs, unsavedMs } from '../gpus/costs.ts';
import { isOffGpu } from '../gpus/processes.ts';
import type { Execution } from '../state/execution.ts';
import {
  hasCuda,
  isShareable,
  type MemoryClaim,
  processIn,
  type TrackedProcess,
} from '../state/gpu.ts';
import { canShare, type Host } from '../state/host.ts';
import type { Cause, Plan, Shortage } from '../state/plan.ts';
import type { State } from '../state/state.ts';
import {
  type Candidate,
  cellsOn,
  claimOf,
  expectedMs,
  isOpenTo,
  sizeMb,
  suspendedOn,
} from './candidates.ts';
import { type Handover, planHandover, type Step } from './handover.ts';
import { gpuHostOf } from './host-view.ts';
import { sweepReadyAt } from './sweeps.ts';
import { evictionAt, overflowAt, waitingSince } from './thrashing.ts';

/** Finds the GPUs on which a cell can start beside others, and when. */

/**
 * After waiting this long, a cell may also move to a more crowded GPU, because it may never get a
 * turn on its current GPU.
 */
const MAX_HOME_WAIT_MS = 300_000;

/** The planner's answer for one cell on one GPU: when the cell could start there, and how. */
export interface Offer {
  readonly candidate: Candidate;
  /**
   * The time until which the cell should wait, because starting on this GPU may soon cost less.
   * Infinity if the GPU has no room.
   */
  readonly readyAt: number;
  /** why the cell cannot start before `readyAt` */
  readonly cause: Cause;
  /** undefined for a GPU that the cell may not use yet, where no evictions are planned */
  readonly plan?: Plan;
  readonly steps?: readonly Step<TrackedProcess>[];
}

/** The time to save the candidate's process, and to load it on another GPU. */
export function leavingMs(state: State, { host, proc }: Pick<Candidate, 'host' | 'proc'>): number {
  return moveMs(state, proc) + unsavedMs(state, host, proc, state.now);
}

/**
 * When a cell stops waiting for its process's GPU, and restarts on another: once its state is
 * saved, and waiting has cost, or is likely to cost, as much as the move.
 */
export function leaveAt(state: State, cell: Execution, candidates: readonly Candidate[]): number {
  const home = candidates.find(({ isMove, proc }) => !isMove && hasCuda(proc));
  if (home === undefined) return state.now;
  const since = waitingSince(state, cell);
  const costMs = moveMs(state, home.proc);
  const patienceMs = busyMs(state, home) > costMs ? 0 : costMs;
  return since + Math.round(patienceMs + unsavedMs(state, home.host, home.proc, since));
}

export function busyMs(state: State, { host, gpu }: Candidate): number {
  const cells = cellsOn(state, host, gpu).filter((each) => !isOffGpu(state, each));
  return Math.max(0, ...cells.map((each) => expectedMs(state, each)));
}

/** Computes when the cell could start on the candidate GPU, and with which plan. */
export function offerAt(state: State, cell: Execution, candidate: Candidate): Offer {
  const refuse = (cause: Cause, readyAt = Infinity): Offer => ({ candidate, readyAt, cause });
  const { host, proc, gpu } = candidate;
  if (!isOpenTo(state, cell, candidate)) return refuse(whyClosed(candidate));
  const admittedAt = overflowAt(state, cell, candidate);
  if (admittedAt !== undefined && admittedAt > state.now) return refuse('crowded', admittedAt);
  const claim = claimOf(state, cell, candidate);
  if (isFullOfCells(host, gpu, claim)) return refuse('running-cells');
  const handover = planHandover(gpuHostOf(state, host), proc, [gpu], claim);
  if (handover.blockers.length > 0) return refuse(whyBlocked(state, candidate, handover.blockers));
  if (handover.isShort && cell.state !== 'suspended' && hasQueuedCell(state, candidate))
    return refuse('waiting-cell');
  const { steps } = handover;
  const evictsAt = evictionAt(state, cell, candidate, handover);
  const joinsAt = sweepReadyAt(state, cell, host, gpu);
  if (joinsAt === Infinity) return refuse('sweep-full');
  const pushesOut = !hasCuda(proc) && steps.some(({ kind, of }) => kind === 'end' && of !== proc);
  const promise = outlasting(state, candidate, claim, handover);
  const plan = sharedPlan(candidate, promise, admittedAt !== undefined || pushesOut);
  const cause = joinsAt > evictsAt ? 'sweep-unmeasured' : 'just-used';
  return { candidate, readyAt: Math.max(evictsAt, joinsAt), cause, plan, steps };
}

function whyClosed({ host, gpu }: Candidate): Cause {
  if (canShare(host, gpu)) return 'reserved';
  return (host.excludedDevices & (1 << gpu)) !== 0 ? 'out-of-use' : 'taken-whole';
}

function whyBlocked(
  { executions, sessions }: State,
  { host, gpu }: Candidate,
  blockers: readonly TrackedProcess[],
): Cause {
  if (blockers.some(({ claim }) => claim !== undefined))
    return isShareable(host.gpus[gpu]) ? 'running-cells' : 'unshareable';
  const busy = blockers.filter(({ isBusy }) => isBusy);
  if (busy.length === 0) return 'stuck';
  const waits = ({ session }: TrackedProcess): boolean =>
    executions.slots[sessions[session]!.active]?.state === 'suspended';
  return busy.some(waits) ? 'waiting-cell' : 'busy';
}

/** How much memory the waiting cell needs on this GPU, and how much is available. */
export function shortageAt(state: State, cell: Execution, candidate: Candidate): Shortage {
  const { host, gpu, proc } = candidate;
  const claim = claimOf(state, cell, candidate);
  return {
    host: host.id,
    gpu,
    needMb: claim.needMb,
    roomMb: Math.max(0, roomMb(host, gpu, proc)),
    totalMb: sizeMb(candidate),
    origin: originOf(state, cell, candidate, claim),
  };
}

function originOf(
  { sessions }: State,
  { state, sharing, session }: Execution,
  candidate: Candidate,
  claim: MemoryClaim,
): Shortage['origin'] {
  const { proc } = candidate;
  if (state === 'suspended') return undefined;
  if (sharing?.repeat !== undefined) return 'repeat';
  if (isNewcomer(candidate, claim)) return 'context';
  if (!hasCuda(proc)) return sharing?.sweep === undefined ? undefined : 'sweep';
  return (sessions[session]!.gpuUse?.neededMb ?? 0) > proc.keptMb ? 'earlier-size' : undefined;
}

/** Whether a cell waits for more memory on the GPU, and so will free what it holds when it ends. */
function hasQueuedCell(state: State, { host, gpu }: Candidate): boolean {
  return cellsOn(state, host, gpu).some(({ turn, container }) => {
    const proc = turn?.awaitedMb ? processIn(host, container) : undefined;
    return proc !== undefined && occupies(proc, gpu);
  });
}

export function sharedPlan(candidate: Candidate, claim: MemoryClaim, isOverflow = false): Plan {
  const { host, replica, gpu, isMove } = candidate;
  return { kind: 'plan', host: host.id, replica, devices: 1 << gpu, isMove, claim, isOverflow };
}

/**
 * Extends a cell's memory claim by the time that evicted processes need to save. If the claim
 * expired meanwhile, other cells would take the memory, and a second process would be evicted.
 */
function outlasting(
  state: State,
  { host }: Candidate,
  claim: MemoryClaim,
  { steps }: Handover<TrackedProcess>,
): MemoryClaim {
  const ended = steps.filter(({ kind }) => kind === 'end');
  if (claim.forMs === undefined || ended.length === 0) return claim;
  const savingMs = Math.max(...ended.map(({ of }) => unsavedMs(state, host, of, state.now)));
  return { needMb: claim.needMb, spareMb: claim.spareMb, forMs: claim.forMs + savingMs };
}

/** Whether nothing is known of a cell's memory, except that it needs a CUDA context. */
export function isNewcomer({ host, gpu }: Candidate, claim: MemoryClaim | undefined): boolean {
  return claim !== undefined && claim.needMb <= contextMbOf(host.gpus[gpu]!);
}

/**
 * Whether a move would take the notebook to a GPU on which cells already take turns, and which has
 * at least as many cells as the notebook's current GPU. Free memory on such a GPU does not last,
 * because its suspended cells cannot resume anywhere else.
 */
export function isFullerThanHome(
  state: State,
  cell: Execution,
  { host, gpu, isMove }: Candidate,
  homes: readonly Candidate[],
): boolean {
  if (!isMove || suspendedOn(state, host, gpu) === 0) return false;
  if (state.now - waitingSince(state, cell) >= MAX_HOME_WAIT_MS) return false;
  const there = cellsOn(state, host, gpu).length;
  return homes.some((home) => {
    const here = cellsOn(state, home.host, home.gpu).length;
    return hasCuda(home.proc) && here > 0 && here <= there;
  });
}

/** The candidates without those to which the cell would not move yet, or is not admitted yet. */
export function reachable(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Candidate[] {
  const homes = candidates.filter(({ isMove }) => !isMove);
  const mayMove = homes.length === candidates.length || leaveAt(state, cell, homes) <= state.now;
  return (mayMove ? candidates : homes).filter(
    (each) => isAdmitted(state, cell, each) && !isFullerThanHome(state, cell, each, homes),
  );
}

export function isAdmitted(state: State, cell: Execution, candidate: Candidate): boolean {
  return (overflowAt(state, cell, candidate) ?? 0) <= state.now;
}

/** Whether running cells alone leave too little, so that planning a handover would be wasted. */
function isFullOfCells({ gpus, processes }: Host, gpu: number, { needMb }: MemoryClaim): boolean {
  let bookedMb = 0;
  for (const each of processes)
    if (each.claim !== undefined && occupies(each, gpu)) bookedMb += occupiedMb(each);
  return (
    bookedMb > 0 && needMb > 0 && bookedMb + needMb > gpus[gpu]!.memoryMb - gpus[gpu]!.outsideMb
  );
}
