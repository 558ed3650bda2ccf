// Packs the load: chooses the fullest host that fits the container, so that other hosts stay empty
// and can be released.
import type { PlacementStrategy } from '../state/placement-request.ts';

export const mostLoadedPlacement = {
  name: 'most-loaded',
  summary: 'highest subscription ratio (or, where placements commit, fewest idle GPUs), then id',
  claimOrder: 'most-subscribed',
  choose: (state, { query, commits }) =>
    commits
      ? state.index.bestFit(query, false)
      : state.index.find(state.orders['most-subscribed'], query),
} satisfies PlacementStrategy;
