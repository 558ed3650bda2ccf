import type { State } from './books/state.ts';
import { startCells } from './cells/start.ts';
import { assert } from './errors.ts';
import { fillPools } from './hosts/pool.ts';
import { emptyHosts } from './kernels/drains.ts';
import { placeReplicas } from './kernels/placing.ts';
import { scale } from './kernels/scaling.ts';
import { makeWay } from './turns/claims.ts';
import { rankCells } from './turns/ranks.ts';

/** Each round answers, places or starts something: no step comes near it. */
const MOST_ROUNDS = 1_000_000;

/**
 * The scheduler's decisions, in their order. Handlers of events only change the books and mark what
 * to look at; what follows from that is decided here, until nothing is marked any more.
 */
export function settle(state: State): void {
  const { marks } = state;
  for (let round = 0; round === 0 || marks.any; round++) {
    assert(round < MOST_ROUNDS, 'decisions follow from decisions without an end');
    marks.any = false;
    // Kernels get the replicas that they lack, on hosts that can take them.
    placeReplicas(state);
    // Where users take turns, what they have had lately orders their cells.
    if (state.takesTurns) rankCells(state);
    // Cells get GPUs: on a replica's host, by moving a replica, or they wait in the queue.
    startCells(state);
    // Running cells are suspended for those whose turn it is.
    if (state.takesTurns) makeWay(state);
    // Prewarmed containers that were taken are replaced.
    fillPools(state);
    // Hosts on their way out lose their replicas to others, and are given back once empty.
    emptyHosts(state);
    // Hosts are asked for or given back, as the load says.
    scale(state);
  }
}
