import { minBy } from '../min-by.ts';
import { LONG_CELL_MS } from '../policies/shared.ts';
import type { Execution } from '../state/execution.ts';
import { gpuUseOf } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { type Candidate, cellsOn, longCellsOn } from './candidates.ts';
import { isWorthLeaving, leaveAt, type Offer, offersAt } from './offers.ts';
import { uncommittedMb } from './thrashing.ts';

/** How 0.5.0 chose a shared GPU. Only its journals and runs need this file. */

/** The best offer that is ready now, or else the first to be ready. Undefined if none has room. */
export function offerOfRevision3(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Offer | undefined {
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

function firstOf(state: State, cell: Execution, offers: readonly Offer[]): Offer | undefined {
  const { lastReplica, stays } = state.sessions[cell.session]!;
  return minBy(offers, ({ candidate, readyAt, endsOthers }) => [
    readyAt,
    Number(stays === 'sticky' && candidate.replica !== lastReplica),
    Number(endsOthers),
    longCellsOn(state, candidate.host, candidate.gpu),
    -uncommittedMb(candidate),
    Number(candidate.replica !== lastReplica),
  ]);
}
