import type { Config, HostType, PartialConfig } from '../core/config/options.ts';
import { NbosError } from '../core/errors.ts';
import { pluralize } from '../core/number-text.ts';
import type { Trace } from '../traces/native/trace.ts';

/** The `maxHosts` of a host type for which the user has given none. */
const ANY_NUMBER = 1_000_000;

/** The number of hosts of all types together; undefined unless every type gives its `maxHosts`. */
export function listedHostCount(types: readonly HostType[]): number | undefined {
  if (types.length === 0 || types.some(({ maxHosts }) => maxHosts >= ANY_NUMBER)) return undefined;
  return types.reduce((sum, { maxHosts }) => sum + maxHosts, 0);
}

/** For a trace with partitions, makes all hosts that `hostTypes` list the default of `hosts`. */
export function withListedHosts(options: PartialConfig, trace: Trace): PartialConfig {
  if (trace.sessions.partition === undefined || options.hosts !== undefined) return options;
  const hosts = listedHostCount(options.hostTypes ?? []);
  return hosts === undefined ? options : { ...options, hosts };
}

/** The most hosts that each partition of `hostTypes` can have at once, by its name. */
export function partitionSizesOf({ hostTypes, hosts, fixed }: Config): Map<string, number> {
  const sizes = new Map<string, number>();
  let unfilled = hosts;
  for (const { partitions, maxHosts } of hostTypes) {
    // A fixed cluster takes hosts of each type in the listed order.
    const count = fixed ? Math.min(unfilled, maxHosts) : maxHosts;
    unfilled -= count;
    for (const name of new Set(partitions))
      sizes.set(name, Math.min(hosts, (sizes.get(name) ?? 0) + count));
  }
  return sizes;
}

/**
 * Checks that each partition of the trace that a host type names has a host for every replica.
 * @throws NbosError trace-oversize
 */
export function checkPartitionSizes(trace: Trace, config: Config, replicas: number): void {
  if (trace.sessions.partition === undefined) return;
  const used = new Set(trace.sessions.partition);
  for (const [name, size] of partitionSizesOf(config)) {
    if (size >= replicas || !used.has(name)) continue;
    const has = `${trace.name}: the partition ${name} has ${pluralize(size, 'host')}`;
    if (size > 0)
      throw new NbosError(
        'trace-oversize',
        `${has}, and the ${replicas} replicas of a kernel need as many`,
        'Add --set replicas=1, or raise maxHosts in hostTypes.',
      );
    throw new NbosError(
      'trace-oversize',
      `${has}, because hostTypes get the cluster's ${config.hosts} hosts in their listed order`,
      'Give every host type its maxHosts, and set hosts to their sum.',
    );
  }
}
