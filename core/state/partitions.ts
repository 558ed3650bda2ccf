import type { HostType } from '../config/options.ts';

/**
 * A partition is a named set of hosts, as in Slurm. Each host type lists its partitions, so two
 * partitions may share hosts. Work without a partition may run on any host.
 */

/** What restricts a session or a cell to some of the hosts, apart from its size. */
export interface HostConstraints {
  /** see `gpu-type-matching.ts`; '' for any */
  readonly gpuType: string;
  readonly partition?: string | undefined;
}

/** The constraints of work that any host may run. */
export const ANY_HOST: HostConstraints = { gpuType: '' };

/** Whether work of two partitions competes for hosts. */
export type PartitionOverlap = (a: string | undefined, b: string | undefined) => boolean;

export function partitionOverlapOf(types: readonly HostType[]): PartitionOverlap {
  const overlapping = new Map<string, Set<string>>();
  for (const { partitions = [] } of types)
    for (const name of partitions)
      overlapping.set(name, new Set([...(overlapping.get(name) ?? []), ...partitions]));
  return (a, b) =>
    a === b || a === undefined || b === undefined || overlapping.get(a)?.has(b) === true;
}
