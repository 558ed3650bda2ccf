import { contextMbOf } from '../gpus/booking.ts';
import { isSmallGpu } from '../gpus/choice.ts';
import { type Handover, planHandover } from '../gpus/handover.ts';
import { gpuHostOf } from '../gpus/taking.ts';
import { leastBy } from '../least-by.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda, type MemoryClaim, processIn, type TrackedProcess } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import type { State } from '../state/state.ts';
import {
  type Candidate,
  cellsOn,
  claimOf,
  expectedMs,
  isOffGpu,
  isOpenTo,
  LONG_CELL_MS,
  longCellsOn,
  sizeMb,
} from './candidates.ts';
import { moveMs, unsavedMs } from './costs.ts';
import { sweepReadyAt } from './sweeps.ts';
import { evictionAt, overflowsAt, uncommittedMb, waitingSince } from './thrashing.ts';

/** Chooses the GPU on which a cell starts beside others, and when. */

/** A newcomer avoids GPUs with less than this part of the emptiest one's free memory. */
const ROOMY_SHARE = 2 / 3;
/** When a GPU is chosen, each newcomer on it is guessed to take this part of it. */
const NEWCOMER_SHARE = 0.25;

/** A GPU that has room for a cell. */
export interface Offer {
  readonly candidate: Candidate;
  readonly claim: MemoryClaim;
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
  const cells = cellsOn(state, host, gpu).filter((each) => !isOffGpu(state, each));
  return Math.max(0, ...cells.map((each) => expectedMs(state, each)));
}

function offersAt(state: State, cell: Execution, candidates: readonly Candidate[]): Offer[] {
  const offers: Offer[] = [];
  const overflows = overflowsAt(state, cell, candidates);
  for (const [index, candidate] of candidates.entries()) {
    if (!isOpenTo(state, cell, candidate)) continue;
    const { host, proc, gpu } = candidate;
    const claim = claimOf(state, cell, candidate);
    const overflowAt = overflows[index];
    const isOverflow = overflowAt !== undefined;
    if (isOverflow && overflowAt > state.now && !hasTurn(state, cell, candidate)) {
      if (offers.at(-1)?.candidate.host !== host)
        offers.push({ candidate, claim, isOverflow, endsOthers: true, readyAt: overflowAt });
      continue;
    }
    const plan = planHandover(gpuHostOf(state, host), proc, [gpu], claim);
    if (plan.blockers.length > 0) continue;
    const readyAt = startAt(state, cell, candidate, plan);
    if (readyAt === Infinity) continue;
    const endsOthers = plan.steps.some(({ kind, of }) => kind === 'end' && of !== proc);
    offers.push({
      candidate,
      claim,
      isOverflow,
      endsOthers,
      readyAt,
    });
  }
  return offers;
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

/** The GPU's free memory once the newcomers that have not been measured yet have taken theirs. */
function likelyFreeMb(state: State, candidate: Candidate): number {
  const { host, gpu } = candidate;
  if (!state.lendsMemory) return uncommittedMb(candidate);
  const newcomers = cellsOn(state, host, gpu).filter(
    (each) =>
      isNewcomer(candidate, each.claim) &&
      !hasCuda(processIn(host, each.container)) &&
      !isOffGpu(state, each),
  );
  return uncommittedMb(candidate) - newcomers.length * NEWCOMER_SHARE * sizeMb(candidate);
}

function firstOf(state: State, cell: Execution, offers: readonly Offer[]): Offer | undefined {
  if (offers.length <= 1) return offers[0];
  const { lastReplica, stays } = state.sessions[cell.session]!;
  const roomyMb =
    ROOMY_SHARE * Math.max(...offers.map(({ candidate }) => likelyFreeMb(state, candidate)));
  // An error costs a user more than a slow cell does, so room comes before calm.
  const isCramped = (candidate: Candidate, claim: MemoryClaim): boolean =>
    state.lendsMemory &&
    (isSmallGpu(candidate.host, candidate.gpu) || isNewcomer(candidate, claim)) &&
    likelyFreeMb(state, candidate) < roomyMb;
  return leastBy(offers, ({ candidate, claim, readyAt: at, endsOthers }) => [
    at,
    Number(stays === 'sticky' && candidate.replica !== lastReplica),
    Number(endsOthers),
    Number(roomyMb > 0 && isCramped(candidate, claim)),
    longCellsOn(state, candidate.host, candidate.gpu),
    -likelyFreeMb(state, candidate),
    state.lendsMemory ? candidate.host.gpus[candidate.gpu]!.cells : 0,
    Number(candidate.replica !== lastReplica),
  ]);
}
