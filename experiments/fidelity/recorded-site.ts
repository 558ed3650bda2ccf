import { hostTypesOf } from '../../core/config/config.ts';
import type { HostType, PartialConfig } from '../../core/config/options.ts';
import {
  lacksGpuMemory,
  type MeasuredGpuMemory,
  measuredGpuMemoryOf,
} from '../../sim/recorded/gpu-memory.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { type JournalPart, readPartHistory } from './read-journal.ts';

/** Reads from a live run's journal which hosts it had, and how much GPU memory was used. */

const MAX_ADDED_HOSTS = 1_000_000;

/** Options for the largest set of hosts that were up at once, as those described themselves. */
export function peakClusterOptions({ start, config, events }: JournalPart): PartialConfig {
  const types = start.snapshot?.live?.hostTypes ?? [];
  const up = new Map<number, HostType | undefined>();
  for (const { id, type, upAt, endAt } of start.snapshot?.hosts ?? [])
    if (upAt !== -1 && endAt === -1) up.set(id, types[type]);
  let largest = [...up.values()];
  for (const event of events) {
    if (event.kind === 'host-lost' || event.kind === 'host-released') up.delete(event.host);
    if (event.kind !== 'host-up') continue;
    up.set(event.host, event.described);
    if (up.size >= largest.length) largest = [...up.values()];
  }
  const hosts = Math.max(1, largest.length);
  const isDescribed = config.hostTypes.length === 0 && largest.some(Boolean);
  const hostTypes = largest.map((type, at) => ({
    ...(type ?? hostTypesOf(config)[0]!),
    name: `host-${at + 1}`,
    // Hosts that a what-if adds are like the last one.
    maxHosts: at === hosts - 1 ? MAX_ADDED_HOSTS : 1,
  }));
  // A live site starts kernels with fewer replicas until more hosts have joined.
  const opened = events.filter((event) => event.kind === 'session-opened');
  const isSingle = hosts < config.replicas && opened.every(({ replicas }) => replicas === 1);
  const replicas = isSingle ? 1 : Math.min(config.replicas, hosts);
  return { hosts, replicas, ...(isDescribed && { hostTypes }) };
}

/**
 * Limits `replicas` to the number of hosts with enough GPUs for every notebook. A live site gives a
 * large notebook fewer replicas, but the simulator has one number for all, and would not run it.
 */
export function capReplicasToFittingHosts(
  cluster: PartialConfig,
  { sessions, shapes }: Trace,
): PartialConfig {
  const { hostTypes, replicas } = cluster;
  if (hostTypes === undefined || replicas === undefined) return cluster;
  const gpuMillis = sessions.shape.reduce((max, at) => Math.max(max, shapes[at]!.gpuMillis), 0);
  const fitting = hostTypes.filter(({ gpus }) => 1000 * gpus >= gpuMillis).length;
  return { ...cluster, replicas: Math.max(1, Math.min(replicas, fitting)) };
}

/** The GPU memory that a journal part has recorded, or the period for which it has none. */
export function gpuMemoryOfPart(part: JournalPart): {
  memory?: MeasuredGpuMemory | undefined;
  /** the period without GPU memory, in ms since the epoch */
  missing?: readonly [fromMs: number, untilMs: number];
} {
  const { config, start } = part;
  if (config.gpuSharing !== 'managed') return {};
  const history = readPartHistory(part);
  return lacksGpuMemory(history, config)
    ? { missing: [start.epochMs + history.fromMs, start.epochMs + history.at] }
    : { memory: measuredGpuMemoryOf(history, config) };
}
