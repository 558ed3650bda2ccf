// Chooses uniformly among the hosts that fit, by a hash of (seed, session, replica, attempt).

import { hashFourIntegers } from '../hash.ts';
import type {
  PlacementHosts,
  PlacementRequest,
  PlacementStrategy,
} from '../state/placement-request.ts';

/** Number of random probes before falling back to a linear scan from a random start. */
const PROBES = 24;

function hashOf(
  { config }: PlacementHosts,
  { session, replica, attempt }: PlacementRequest,
  probe: number,
) {
  return hashFourIntegers(config.seed, session, replica * 65_536 + attempt, probe);
}

export const randomPlacement = {
  name: 'random',
  summary: 'uniform over the hosts that fit, repeatable by seed',
  choose: (state, request) => {
    const { accept, need } = request.query;
    const count = state.up.length;
    if (count === 0 || (need !== null && !state.index.mayFit(need))) return undefined;
    // Rejection sampling is exactly uniform over the hosts that fit.
    for (let probe = 0; probe < PROBES; probe++) {
      const host = state.hosts[state.up[hashOf(state, request, probe) % count]!]!;
      if (accept(host)) return host;
    }
    const gpuMillis = need?.gpuMillis ?? 0;
    const start = hashOf(state, request, PROBES) % count;
    for (let step = 0; step < count; step++) {
      const host = state.hosts[state.up[(start + step) % count]!]!;
      if (host.idle.gpuMillis >= gpuMillis && accept(host)) return host;
    }
    return undefined;
  },
} satisfies PlacementStrategy;
