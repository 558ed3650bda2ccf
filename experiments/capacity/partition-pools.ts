import type { HostType } from '../../core/config/options.ts';
import { partitionOf, type Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { TraceCopy } from '../../traces/native/trace-copy.ts';

/** Partitions that share servers with each other and with no others, and so are sized together. */
export interface PartitionPool {
  readonly partitions: readonly string[];
  readonly hostTypes: readonly HostType[];
  /** the work of these partitions; undefined if they had none */
  readonly trace: Trace | undefined;
}

/** Divides a site into its pools, in the order of `types`. Work without a partition joins all. */
export function partitionPoolsOf(whole: Trace, types: readonly HostType[]): PartitionPool[] {
  const { sessions } = whole;
  const namesOf = (group: readonly HostType[]): string[] => [
    ...new Set(group.flatMap(({ partitions = [] }) => partitions)),
  ];
  if (sessions.partition?.includes('') !== false)
    return [{ partitions: namesOf(types), hostTypes: types, trace: whole }];
  return overlappingGroups(types).map((hostTypes) => {
    const partitions = namesOf(hostTypes);
    const own = [...sessions.ids.keys()].filter((s) => partitions.includes(partitionOf(whole, s)!));
    const copy = new TraceCopy(whole, new TraceBuilder());
    for (const s of own) copy.session(s, {});
    return {
      partitions,
      hostTypes,
      trace: own.length > 0 ? copy.build('', whole.endMs) : undefined,
    };
  });
}

/** Groups the host types that common partitions connect, directly or through other types. */
function overlappingGroups(types: readonly HostType[]): HostType[][] {
  const left = new Set(types);
  const groups: HostType[][] = [];
  for (const first of left) {
    const group = new Set([first]);
    for (const { partitions = [] } of group)
      for (const other of left)
        if (other.partitions?.some((name) => partitions.includes(name))) group.add(other);
    for (const type of group) left.delete(type);
    groups.push(types.filter((type) => group.has(type)));
  }
  return groups;
}

/**
 * Divides `hosts` among the types in the proportion of their `maxHosts`. Every type gets a host
 * before any gets a second, and a further host never takes one from another type (Adams's method).
 */
export function scaleHostTypes(types: readonly HostType[], hosts: number): HostType[] {
  const counts = types.map(() => 0);
  const claimOf = (at: number): number =>
    types[at]!.maxHosts === 0 ? 0 : types[at]!.maxHosts / counts[at]!;
  for (let given = 0; given < hosts; given++) {
    let best = 0;
    for (const at of types.keys()) if (claimOf(at) > claimOf(best)) best = at;
    counts[best]!++;
  }
  return types.map((type, at) => ({ ...type, maxHosts: counts[at]! }));
}
