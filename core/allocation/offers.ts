import { contextMbOf } from '../gpus/booking.ts';
import { isOffGpu } from '../gpus/processes.ts';
import { LONG_CELL_MS } from '../policies/shared.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda, type MemoryClaim, type TrackedProcess } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { type Candidate, cellsOn, claimOf, expectedMs, isOpenTo } from './candidates.ts';
import { moveMs, unsavedMs } from './costs.ts';
import { type Handover, planHandover, type Step } from './handover.ts';
import { gpuHostOf } from './host-view.ts';
import { sweepReadyAt } from './sweeps.ts';
import { evictionAt, overflowsAt, waitingSince } from './thrashing.ts';

/** Finds the GPUs on which a cell can start beside others, and when. */

/** A GPU that has room for a cell. */
export interface Offer {
  readonly candidate: Candidate;
  readonly claim: MemoryClaim;
  /** the cell should wait until then, because the GPU may soon be had more cheaply */
  readonly readyAt: number;
  /** the steps of the handover; none for an offer that is not planned yet */
  readonly steps: readonly Step<TrackedProcess>[];
  /** whether another notebook's process must end */
  readonly endsOthers: boolean;
  /** whether the host already has as many notebooks in use as it can hold; see `overflowAt` */
  readonly isOverflow: boolean;
}

/**
 * Whether a notebook with long cells loses less by moving to an idle GPU than by sharing this one.
 */
export function isWorthLeaving(state: State, cell: Execution, candidate: Candidate): boolean {
  const session = state.sessions[cell.session]!;
  if (session.stays !== undefined) return false;
  const { usualRunMs } = gpuUseOf(session);
  return (
    usualRunMs >= LONG_CELL_MS &&
    Math.min(usualRunMs, busyMs(state, candidate)) > leavingMs(state, candidate)
  );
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

/** Whether another cell has just been suspended for this one, which must not then wait on. */
export function hasTurn(state: State, { id }: Execution, { host, gpu }: Candidate): boolean {
  if (host.gpus[gpu]!.reservedFor !== id) return false;
  return cellsOn(state, host, gpu).some(
    (each) => each.id !== id && each.waitingSince === state.now,
  );
}

export function busyMs(state: State, { host, gpu }: Candidate): number {
  const cells = cellsOn(state, host, gpu).filter((each) => !isOffGpu(state, each));
  return Math.max(0, ...cells.map((each) => expectedMs(state, each)));
}

export function offersAt(state: State, cell: Execution, candidates: readonly Candidate[]): Offer[] {
  const offers: Offer[] = [];
  const overflows = overflowsAt(state, cell, candidates);
  for (const [index, candidate] of candidates.entries()) {
    if (!isOpenTo(state, cell, candidate)) continue;
    const { host, proc, gpu } = candidate;
    const overflowAt = overflows[index];
    const isOverflow = overflowAt !== undefined;
    if (isOverflow && overflowAt > state.now && !hasTurn(state, cell, candidate)) {
      if (offers.at(-1)?.candidate.host !== host) offers.push(laterOffer(candidate, overflowAt));
      continue;
    }
    const claim = claimOf(state, cell, candidate);
    const plan = planHandover(gpuHostOf(state, host), proc, [gpu], claim);
    if (plan.blockers.length > 0) continue;
    const readyAt = startAt(state, cell, candidate, plan);
    if (readyAt === Infinity) continue;
    const endsOthers = plan.steps.some(({ kind, of }) => kind === 'end' && of !== proc);
    offers.push({
      candidate,
      claim: outlasting(state, candidate, claim, plan),
      steps: plan.steps,
      isOverflow,
      endsOthers,
      readyAt,
    });
  }
  return offers;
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

/** Offers a cell a GPU that it may not use before `readyAt`, so no evictions are planned yet. */
export function laterOffer(candidate: Candidate, readyAt: number): Offer {
  const claim = { needMb: 0, spareMb: 0 };
  return { candidate, claim, steps: [], isOverflow: false, endsOthers: true, readyAt };
}

/** When the cell may start by this plan. */
export function startAt(
  state: State,
  cell: Execution,
  candidate: Candidate,
  plan: Handover<TrackedProcess>,
): number {
  const { host, gpu } = candidate;
  return Math.max(evictionAt(state, cell, candidate, plan), sweepReadyAt(state, cell, host, gpu));
}

/** Whether nothing is known of a cell's memory, except that it needs a CUDA context. */
export function isNewcomer({ host, gpu }: Candidate, claim: MemoryClaim | undefined): boolean {
  return claim !== undefined && claim.needMb <= contextMbOf(host.gpus[gpu]!);
}
