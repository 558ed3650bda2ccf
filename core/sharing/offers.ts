import { planHandover } from '../gpus/handover.ts';
import { gpuHostOf } from '../gpus/taking.ts';
import { leastBy } from '../least-by.ts';
import type { Execution } from '../state/execution.ts';
import { type Claim, hasCuda } from '../state/gpu.ts';
import type { State } from '../state/state.ts';
import {
  type Candidate,
  cellsOn,
  expectedMs,
  isOpenTo,
  LONG_CELL_MS,
  longCellsOn,
  sizeMb,
} from './candidates.ts';
import { moveMs, unsavedMs } from './costs.ts';
import { claimOf, gpuUseOf } from './need.ts';
import { evictionAt, overflowsAt, uncommittedMb, waitingSince } from './thrashing.ts';

/** Chooses the GPU on which a cell starts beside others, and when. */

/** A GPU that has room for a cell. */
export interface Offer {
  readonly candidate: Candidate;
  readonly claim: Claim;
  /** the cell should wait until then, because the GPU may soon be had more cheaply */
  readonly readyAt: number;
  /** whether another notebook's process must end */
  readonly endsOthers: boolean;
  /** whether the host already has as many notebooks in use as it can hold; see `overflowAt` */
  readonly isOverflow: boolean;
}

/** The best offer that is ready now, or else the first to be ready. Undefined if none has room. */
export function bestOffer(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Offer | undefined {
  const reserved = candidates.filter((each) => hasTurn(state, cell, each));
  const [due] = reserved.length > 0 ? offersAt(state, cell, reserved) : [];
  if (due !== undefined) return { ...due, readyAt: state.now };
  const homes = candidates.filter(({ isMove }) => !isMove);
  const home = firstOf(state, cell, offersAt(state, cell, homes));
  if (homes.length === candidates.length) return home;
  const { usualRunMs } = gpuUseOf(state.sessions[cell.session]!);
  const canStay = home !== undefined && home.readyAt <= state.now;
  if (canStay && usualRunMs < LONG_CELL_MS) return home;
  const others = offersAt(
    state,
    cell,
    candidates.filter(({ isMove }) => isMove),
  );
  if (canStay) {
    const calm = others.filter(
      ({ candidate, readyAt, endsOthers }) =>
        readyAt <= state.now &&
        !endsOthers &&
        cellsOn(state, candidate.host, candidate.gpu).length === 0,
    );
    return (isWorthLeaving(state, cell, home.candidate) && firstOf(state, cell, calm)) || home;
  }
  const moveAt = leaveAt(state, cell, homes);
  const moves = others.map((each) => ({ ...each, readyAt: Math.max(each.readyAt, moveAt) }));
  return firstOf(state, cell, home === undefined ? moves : [home, ...moves]);
}

/**
 * Whether a notebook with long cells loses less by moving to an idle GPU than by sharing this one.
 */
export function isWorthLeaving(state: State, cell: Execution, candidate: Candidate): boolean {
  const { usualRunMs } = gpuUseOf(state.sessions[cell.session]!);
  const costMs =
    moveMs(state, candidate.proc) + unsavedMs(state, candidate.host, candidate.proc, state.now);
  return usualRunMs >= LONG_CELL_MS && Math.min(usualRunMs, busyMs(state, candidate)) > costMs;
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
function hasTurn(state: State, { id }: Execution, { host, gpu }: Candidate): boolean {
  if (!state.lendsMemory || host.gpus[gpu]!.reservedFor !== id) return false;
  return cellsOn(state, host, gpu).some(
    (each) => each.id !== id && each.waitingSince === state.now,
  );
}

function busyMs(state: State, { host, gpu }: Candidate): number {
  return Math.max(0, ...cellsOn(state, host, gpu).map((each) => expectedMs(state, each)));
}

function offersAt(state: State, cell: Execution, candidates: readonly Candidate[]): Offer[] {
  const offers: Offer[] = [];
  const overflows = overflowsAt(state, cell, candidates);
  for (const [index, candidate] of candidates.entries()) {
    if (!isOpenTo(state, cell, candidate)) continue;
    const { host, proc, gpu } = candidate;
    const claim = claimOf(state, cell, sizeMb(candidate));
    const overflowAt = overflows[index];
    const isOverflow = overflowAt !== undefined;
    if (isOverflow && overflowAt > state.now && !hasTurn(state, cell, candidate)) {
      if (offers.at(-1)?.candidate.host !== host)
        offers.push({ candidate, claim, isOverflow, endsOthers: true, readyAt: overflowAt });
      continue;
    }
    const plan = planHandover(gpuHostOf(state, host), proc, [gpu], claim);
    if (plan.blockers.length > 0) continue;
    const endsOthers = plan.steps.some(({ kind, of }) => kind === 'end' && of !== proc);
    offers.push({
      candidate,
      claim,
      isOverflow,
      endsOthers,
      readyAt: evictionAt(state, cell, candidate, plan),
    });
  }
  return offers;
}

function firstOf(state: State, cell: Execution, offers: readonly Offer[]): Offer | undefined {
  if (offers.length <= 1) return offers[0];
  const { lastReplica, stays } = state.sessions[cell.session]!;
  return leastBy(offers, ({ candidate, readyAt: at, endsOthers }) => [
    at,
    Number(stays === 'sticky' && candidate.replica !== lastReplica),
    Number(endsOthers),
    longCellsOn(state, candidate.host, candidate.gpu),
    -uncommittedMb(candidate),
    Number(candidate.replica !== lastReplica),
  ]);
}
