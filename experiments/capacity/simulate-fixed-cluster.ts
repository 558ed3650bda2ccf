import type { Config, PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { fitToCluster } from '../../sim/fit-to-cluster.ts';
import { listedHostCount } from '../../sim/partition-sizes.ts';
import { applyOptionChanges, buildRunConfig } from '../../sim/run-config.ts';
import { type RunResult, simulateToFolder } from '../../sim/simulate.ts';
import { ImportNoteList } from '../../traces/native/import-notes.ts';
import type { ImportNote, Trace } from '../../traces/native/trace.ts';
import { scaleHostTypes } from './partition-pools.ts';

/** A policy on a fixed number of hosts, as a plan tries it. */
export interface FixedCluster {
  readonly policy: Policy;
  /** options that override the policy's defaults */
  readonly config: PartialConfig;
  readonly hosts: number;
}

/** The configuration that `nbos simulate --fixed --hosts` has for this cluster. */
export function fixedConfig({ policy, config, hosts }: FixedCluster): Config {
  const scaled = growsInProportion(config) && {
    hostTypes: scaleHostTypes(config.hostTypes!, hosts),
  };
  // A plan has one set of options for all its policies, so leave out those that one cannot take.
  return buildRunConfig(
    policy,
    applyOptionChanges(policy, config, { hosts, fixed: true, ...scaled }),
  );
}

/**
 * Whether the host types describe the servers of partitions. Their `maxHosts` then are today's
 * numbers and no limits, and a cluster of another size has the same mix of types.
 */
export function growsInProportion({ hostTypes = [] }: PartialConfig): boolean {
  const hasPartitions = hostTypes.some(({ partitions }) => partitions !== undefined);
  return hasPartitions && listedHostCount(hostTypes) !== undefined;
}

/**
 * The work that a search is about: what its largest cluster can hold, after the option `oversize`
 * has dropped or clipped the rest.
 * @throws NbosError trace-oversize
 */
export function workThatFitsCluster(
  whole: Trace,
  largest: FixedCluster,
): { readonly trace: Trace; readonly notes: readonly ImportNote[] } {
  const notes = new ImportNoteList();
  const trace = fitToCluster(whole, largest.policy, fixedConfig(largest), notes);
  return { trace, notes: notes.list() };
}

/**
 * Simulates the result of `workThatFitsCluster` on a cluster. Undefined if its hosts are too few
 * for some job, which a smaller cluster must not drop to meet a target.
 */
export async function simulateFixedCluster(
  trace: Trace,
  cluster: FixedCluster,
  signal: AbortSignal | undefined,
): Promise<RunResult | undefined> {
  const config: Config = { ...fixedConfig(cluster), oversize: 'error' };
  try {
    return await simulateToFolder({ trace, policy: cluster.policy, config, signal });
  } catch (error) {
    if (isTraceOversizeError(error)) return undefined;
    throw error;
  }
}

export function isTraceOversizeError(error: unknown): error is NbosError {
  return error instanceof NbosError && error.code === 'trace-oversize';
}
