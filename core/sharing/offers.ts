import { planHandover } from '../gpus/handover.ts';
import { gpuHostOf } from '../gpus/keeping.ts';
import { leastBy } from '../least-by.ts';
import type { Execution } from '../state/execution.ts';
import { type Claim, hasCuda } from '../state/gpu.ts';
import type { State } from '../state/state.ts';
import { moveMs, unsavedMs } from './costs.ts';
import { claimOf, gpuUseOf } from './need.ts';
import {
  cellsOn,
  expectedMs,
  isOpenTo,
  LONG_CELL_MS,
  longCellsOn,
  type Place,
  sizeMb,
} from './places.ts';
import { evictionAt, overflowsAt, uncommittedMb, waitingSince } from './thrashing.ts';

/** Chooses the GPU on which a cell starts beside others, and when. */

/** A GPU that has room for a cell. */
export interface Offer {
  readonly place: Place;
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
  places: readonly Place[],
): Offer | undefined {
  const homes = places.filter(({ isMove }) => !isMove);
  const home = firstOf(state, cell, offersAt(state, cell, homes));
  if (homes.length === places.length) return home;
  const { usualRunMs } = gpuUseOf(state.sessions[cell.session]!);
  const canStay = home !== undefined && home.readyAt <= state.now;
  if (canStay && usualRunMs < LONG_CELL_MS) return home;
  const others = offersAt(
    state,
    cell,
    places.filter(({ isMove }) => isMove),
  );
  if (canStay) {
    const calm = others.filter(
      ({ place, readyAt, endsOthers }) =>
        readyAt <= state.now && !endsOthers && cellsOn(state, place.host, place.gpu).length === 0,
    );
    return (isWorthLeaving(state, cell, home.place) && firstOf(state, cell, calm)) || home;
  }
  const moveAt = leaveAt(state, cell, homes);
  const moves = others.map((each) => ({ ...each, readyAt: Math.max(each.readyAt, moveAt) }));
  return firstOf(state, cell, home === undefined ? moves : [home, ...moves]);
}

/**
 * Whether a notebook with long cells loses less by moving to an idle GPU than by sharing this one.
 */
export function isWorthLeaving(state: State, cell: Execution, place: Place): boolean {
  const { usualRunMs } = gpuUseOf(state.sessions[cell.session]!);
  const costMs = moveMs(state, place.proc) + unsavedMs(state, place.host, place.proc, state.now);
  return usualRunMs >= LONG_CELL_MS && Math.min(usualRunMs, busyMs(state, place)) > costMs;
}

/**
 * When a cell stops waiting for its process's GPU, and restarts on another: once its state is
 * saved, and waiting has cost, or is likely to cost, as much as the move.
 */
export function leaveAt(state: State, cell: Execution, places: readonly Place[]): number {
  const home = places.find(({ isMove, proc }) => !isMove && hasCuda(proc));
  if (home === undefined) return state.now;
  const since = waitingSince(state, cell);
  const costMs = moveMs(state, home.proc);
  const patienceMs = busyMs(state, home) > costMs ? 0 : costMs;
  return since + Math.round(patienceMs + unsavedMs(state, home.host, home.proc, since));
}

function busyMs(state: State, { host, gpu }: Place): number {
  return Math.max(0, ...cellsOn(state, host, gpu).map((each) => expectedMs(state, each)));
}

function offersAt(state: State, cell: Execution, places: readonly Place[]): Offer[] {
  const offers: Offer[] = [];
  const overflows = overflowsAt(state, cell, places);
  for (const [index, place] of places.entries()) {
    if (!isOpenTo(state, cell, place)) continue;
    const { host, proc, gpu } = place;
    const claim = claimOf(state, cell, sizeMb(place));
    const overflowAt = overflows[index];
    const isOverflow = overflowAt !== undefined;
    if (isOverflow && overflowAt > state.now) {
      if (offers.at(-1)?.place.host !== host)
        offers.push({ place, claim, isOverflow, endsOthers: true, readyAt: overflowAt });
      continue;
    }
    const plan = planHandover(gpuHostOf(state, host), proc, [gpu], claim);
    if (plan.blockers.length > 0) continue;
    const endsOthers = plan.steps.some(({ kind, of }) => kind === 'end' && of !== proc);
    offers.push({
      place,
      claim,
      isOverflow,
      endsOthers,
      readyAt: evictionAt(state, cell, place, plan),
    });
  }
  return offers;
}

function firstOf(state: State, cell: Execution, offers: readonly Offer[]): Offer | undefined {
  if (offers.length <= 1) return offers[0];
  const { lastReplica, stays } = state.sessions[cell.session]!;
  return leastBy(offers, ({ place, readyAt: at, endsOthers }) => [
    at,
    Number(stays === 'sticky' && place.replica !== lastReplica),
    Number(endsOthers),
    longCellsOn(state, place.host, place.gpu),
    -uncommittedMb(place),
    Number(place.replica !== lastReplica),
  ]);
}
