import type { HostType, PartialConfig } from '../../core/config/options.ts';
import { batchFcfsPolicy } from '../../core/policies/batch-fcfs.ts';
import { withAmpleHosts } from '../../sim/ample-cores-and-ram.ts';
import { fitToCluster } from '../../sim/fit-to-cluster.ts';
import { withListedHosts } from '../../sim/partition-sizes.ts';
import { buildRunConfig, resolvePolicy } from '../../sim/policy-file.ts';
import { mergeOptions } from '../../sim/run-config.ts';
import type { ClusterToCheckAgainst } from '../../traces/inspect/check.ts';
import { getString, type ParsedArguments } from '../arguments.ts';
import { configLayersFromFlags } from '../simulation-flags.ts';

/**
 * Simulator options for the cluster on which a trace was recorded: its host types, and a host limit
 * that lets all of its hosts be up at once.
 */
export function recordedClusterOptions(hostTypes: readonly HostType[] | undefined): PartialConfig {
  if (hostTypes === undefined) return {};
  return { hostTypes, hosts: hostTypes.reduce((sum, { maxHosts }) => sum + maxHosts, 0) };
}

/**
 * Returns a function that checks a trace's sessions against the host sizes, as `nbos simulate`
 * would with these flags. Without --policy it uses batch-fcfs, which can spread a job over several
 * hosts, so that only work that no policy could run is refused.
 */
export async function createHostFitCheck(
  given: ParsedArguments,
): Promise<NonNullable<ClusterToCheckAgainst['fit']>> {
  const name = getString(given, 'policy');
  const policy = name === undefined ? batchFcfsPolicy : (await resolvePolicy(name)).policy;
  const layers = await configLayersFromFlags(given);
  return ({ trace, hostTypes }, notes) => {
    const chosen = mergeOptions(recordedClusterOptions(hostTypes), ...layers);
    const config = buildRunConfig(policy, withListedHosts(chosen, trace));
    return fitToCluster(trace, policy, withAmpleHosts(config, trace), notes);
  };
}
