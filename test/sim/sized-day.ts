import type { PartialConfig } from '../../core/config/options.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { synthesize } from '../../traces/synthesize/index.ts';

/** A workload and a cluster that grow together, for measuring how the cost of a cell scales. */

export function dayOf(notebooks: number): Trace {
  return synthesize({ profile: 'adobe-15s', sessions: notebooks, hours: 24, seed: 1 });
}

/**
 * `fair` gets a fixed cluster of half the size, so that its users have to take turns. The cluster
 * of `plain-sharing` is fixed too, because that policy adds no hosts for waiting cells.
 */
export function clusterFor(policy: string, notebooks: number): PartialConfig {
  const fixed = policy === 'fair' || policy === 'plain-sharing';
  return { fixed, hosts: Math.ceil((notebooks * 3) / (policy === 'fair' ? 20 : 10)) };
}
