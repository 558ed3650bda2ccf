// Where people without a scheduler go: to the host with the fewest users of what they need.

import { minBy } from '../min-by.ts';
import type { PlacementStrategy } from '../state/placement-request.ts';
import { leastLoadedPlacement } from './least-loaded.ts';

export const emptiestPlacement = {
  ...leastLoadedPlacement,
  name: 'emptiest',
  summary: 'as least-loaded, but work without a GPU goes where the fewest cores are subscribed',
  choose: (state, request) => {
    if (request.gpuMillis > 0) return leastLoadedPlacement.choose(state, request);
    const hosts = state.up.map((id) => state.hosts[id]!).filter(request.query.accept);
    return minBy(hosts, ({ subscribed, spec, id }) => [subscribed.cpuMillis / spec.cpuMillis, id]);
  },
} satisfies PlacementStrategy;
