import type { HostType, PartialConfig } from '../../core/config/options.ts';
import { batchFcfs } from '../../core/policies/batch-fcfs.ts';
import { withAmpleHosts } from '../../sim/ample-hosts.ts';
import { fitToCluster } from '../../sim/fit.ts';
import { configFor, resolvePolicy } from '../../sim/policy-file.ts';
import type { CheckedCluster } from '../../traces/inspect/check.ts';
import { type Arguments, textOf } from '../arguments.ts';
import { configLayers } from '../run-flags.ts';

/**
 * Simulator options for the cluster on which a trace was recorded: its host types, and a host limit
 * that lets all of its hosts be up at once.
 */
export function recordedHosts(hostTypes: readonly HostType[] | undefined): PartialConfig {
  if (hostTypes === undefined) return {};
  return { hostTypes, hosts: hostTypes.reduce((sum, { maxHosts }) => sum + maxHosts, 0) };
}

/**
 * Returns a function that checks a trace's sessions against the host sizes, as `nbos simulate`
 * would with these flags. Without --policy it uses batch-fcfs, which can spread a job over several
 * hosts, so that only work that no policy could run is refused.
 */
export async function fitAsInRun(given: Arguments): Promise<NonNullable<CheckedCluster['fit']>> {
  const name = textOf(given, 'policy');
  const policy = name === undefined ? batchFcfs : (await resolvePolicy(name)).policy;
  const layers = await configLayers(given);
  return ({ trace, hostTypes }, notes) => {
    const config = configFor(policy, recordedHosts(hostTypes), ...layers);
    return fitToCluster(trace, policy, withAmpleHosts(config, trace), notes);
  };
}
