import type { Config, PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { fitToCluster } from '../../sim/fit.ts';
import { changedOptions, configFor } from '../../sim/run-config.ts';
import { type RunResult, simulate } from '../../sim/simulate.ts';
import { NoteList } from '../../traces/native/notes.ts';
import type { ImportNote, Trace } from '../../traces/native/trace.ts';

/** A policy on a fixed number of hosts, as a plan tries it. */
export interface FixedCluster {
  readonly policy: Policy;
  /** options that override the policy's defaults */
  readonly config: PartialConfig;
  readonly hosts: number;
}

/** The configuration that `nbos simulate --fixed --hosts` has for this cluster. */
export function fixedConfig({ policy, config, hosts }: FixedCluster): Config {
  // A plan has one set of options for all its policies, so leave out those that one cannot take.
  return configFor(policy, changedOptions(policy, config, { hosts, fixed: true }));
}

/**
 * The work that a search is about: what its largest cluster can hold, after the option `oversize`
 * has dropped or clipped the rest.
 * @throws NbosError trace-oversize
 */
export function plannedWork(
  whole: Trace,
  largest: FixedCluster,
): { readonly trace: Trace; readonly notes: readonly ImportNote[] } {
  const notes = new NoteList();
  const trace = fitToCluster(whole, largest.policy, fixedConfig(largest), notes);
  return { trace, notes: notes.list() };
}

/**
 * Simulates the result of `plannedWork` on a cluster. Undefined if its hosts are too few for some
 * job, which a smaller cluster must not drop to meet a target.
 */
export async function simulateFixed(
  trace: Trace,
  cluster: FixedCluster,
  signal: AbortSignal | undefined,
): Promise<RunResult | undefined> {
  const config: Config = { ...fixedConfig(cluster), oversize: 'error' };
  try {
    return await simulate({ trace, policy: cluster.policy, config, signal });
  } catch (error) {
    if (isOversize(error)) return undefined;
    throw error;
  }
}

export function isOversize(error: unknown): error is NbosError {
  return error instanceof NbosError && error.code === 'trace-oversize';
}
