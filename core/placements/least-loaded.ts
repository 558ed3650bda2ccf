// Spreads the load: chooses the host with the lowest ratio of subscribed to total GPUs. If the
// placement also allocates GPUs, chooses the host with the most idle GPUs.
import type { PlacementStrategy } from '../state/placement-request.ts';

export const leastLoadedPlacement = {
  name: 'least-loaded',
  summary: 'lowest subscription ratio (or, where placements commit, most idle GPUs), then id',
  claimOrder: 'least-subscribed',
  commitOrder: 'most-idle',
  choose: (state, { query, commits }) =>
    state.index.find(state.orders[commits ? 'most-idle' : 'least-subscribed'], query),
} satisfies PlacementStrategy;
