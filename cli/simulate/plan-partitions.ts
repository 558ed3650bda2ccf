import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { partitionPoolsOf } from '../../experiments/capacity/partition-pools.ts';
import { listedHostCount } from '../../sim/partition-sizes.ts';
import { ImportNoteList } from '../../traces/native/import-notes.ts';
import { fitToHosts } from '../../traces/native/oversized-sessions.ts';
import type { TraceWithOrigin } from '../trace/trace-spec.ts';

/** The servers and the work of a whole site, or of one pool of its partitions. */
export interface ServersToPlan extends TraceWithOrigin {
  readonly partitions?: readonly string[];
  /** the options that the user gave */
  readonly chosen: PartialConfig;
  /** those options, completed from the site's files */
  readonly known: PartialConfig;
  /** sentences on work and servers that the plan leaves out */
  readonly leftOut: readonly string[];
}

const ANY_SIZE = { gpus: Infinity, cpuMillis: Infinity, memoryMb: Infinity, vramMb: Infinity };

/**
 * Divides a site into the pools that have work. A server added to one pool does not help another.
 * @throws NbosError usage; trace-oversize for a partition that no host type names
 */
export function poolsOfSite(site: ServersToPlan): ServersToPlan[] {
  const { hostTypes = [], hosts, oversize = 'error' } = site.known;
  const listed = listedHostCount(hostTypes);
  if (listed === undefined)
    throw new NbosError(
      'usage',
      'plan: with --partitions, expected hostTypes that each have their number of servers as maxHosts',
      `List them in --config, as in {"hostTypes": [{"name":"a","gpus":8,"maxHosts":4,"partitions":[${JSON.stringify(site.trace.sessions.partition!.find(Boolean))}]}]}.`,
    );
  if (hosts !== listed)
    throw new NbosError(
      'usage',
      `plan: hosts is ${hosts}, but the hostTypes of the partitions have ${listed} servers`,
      'Leave out --hosts.',
    );
  // Only jobs of unknown partitions are refused or dropped here. Sizes are checked for each policy.
  const dropped = new ImportNoteList();
  const unlimited = hostTypes.map((type) => ({ ...type, ...ANY_SIZE }));
  const pools = partitionPoolsOf(fitToHosts(site.trace, unlimited, oversize, dropped), hostTypes);
  const unused = pools.flatMap((pool) =>
    pool.trace ? [] : pool.hostTypes.map(({ name }) => name),
  );
  const leftOut = [...site.leftOut];
  if (unused.length > 0)
    leftOut.push(
      `No GPU job ran in the partitions of these host types, which are left out: ${unused.join(', ')}.`,
    );
  const notes = [...site.notes, ...dropped.list()];
  return pools.flatMap(({ partitions, trace, hostTypes: own }) => {
    const known = { ...site.known, hostTypes: own, hosts: listedHostCount(own)! };
    return trace === undefined ? [] : { ...site, partitions, trace, known, notes, leftOut };
  });
}
