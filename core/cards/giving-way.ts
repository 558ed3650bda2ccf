/**
 * Which idle process gives way to a cell, and how. The scheduler's books and the agent's book of a
 * host both decide with these functions, so the simulator parks and restarts what a host would.
 */

/** A process in which CUDA has started. */
export interface Keeper {
  /** in the order in which the process sees them */
  cards: readonly number[];
  isParked: boolean;
  /** GPU memory on all its cards, contexts included */
  keptMb: number;
  canPark: boolean;
  canRestart: boolean;
  /** number of its latest lease on its host: the lowest has been idle longest */
  turn: number;
}

/** How a process frees its cards, or its host memory, for another kernel. */
export type WayOut = 'park' | 'restart';

/** What it takes to have a card, the cheapest first. */
export const EFFORT = { none: 0, park: 1, restart: 2, impossible: 3 } as const;

/**
 * The parked processes that must end so that `keeper` fits the budget of host memory, those idle
 * longest first. Undefined when it cannot fit.
 * @param parked the other processes that are parked, or about to be
 */
export function displacedBy<K extends Keeper>(
  keeper: Keeper,
  parked: readonly K[],
  budgetMb: number,
  mayEnd: (other: K) => boolean,
): K[] | undefined {
  let excess = keeper.keptMb - budgetMb;
  for (const each of parked) excess += each.keptMb;
  const displaced: K[] = [];
  if (excess <= 0) return displaced;
  for (const each of [...parked].sort((a, b) => a.turn - b.turn)) {
    // A process that could end itself does not displace one that was used after it.
    const yields = each.canRestart && (!keeper.canRestart || each.turn < keeper.turn);
    if (excess <= 0 || !yields || !mayEnd(each)) continue;
    displaced.push(each);
    excess -= each.keptMb;
  }
  return excess <= 0 ? displaced : undefined;
}

/** Undefined for a process that is stuck. `fits`: there is host memory for parking it. */
export function wayOut(keeper: Keeper, fits: boolean): WayOut | undefined {
  if (keeper.canPark && fits) return 'park';
  return keeper.canRestart ? 'restart' : undefined;
}

/** For each card of a host: the effort to have it, and the latest turn of those who lose by that. */
export interface Survey {
  readonly effort: number[];
  readonly turn: number[];
}

/**
 * Looks at all cards of a host. A card that parked processes will want back is less empty than one
 * that none does.
 * @param wayOf how a process on the card would give way; 'stays' when it is in nobody's way
 */
export function survey<K extends Keeper>(
  cards: number,
  keepers: Iterable<K>,
  wayOf: (keeper: K, card: number) => WayOut | 'stays' | undefined,
): Survey {
  const effort: number[] = new Array(cards).fill(EFFORT.none);
  const turn: number[] = new Array(cards).fill(0);
  for (const keeper of keepers)
    for (const card of keeper.cards) {
      const way = keeper.isParked ? 'stays' : wayOf(keeper, card);
      const own = way === 'stays' ? EFFORT.none : EFFORT[way ?? 'impossible'];
      const wasEmpty = effort[card] === EFFORT.none;
      if (own === EFFORT.none && !wasEmpty) continue;
      const isFirstInTheWay = own !== EFFORT.none && wasEmpty;
      turn[card] = isFirstInTheWay ? keeper.turn : Math.max(turn[card]!, keeper.turn);
      effort[card] = Math.max(effort[card]!, own);
    }
  return { effort, turn };
}
