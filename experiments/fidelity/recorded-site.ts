import { hostTypesOf } from '../../core/config/config.ts';
import type { HostType, PartialConfig } from '../../core/config/options.ts';
import { isShareable } from '../../core/state/gpu.ts';
import type { State } from '../../core/state/state.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { type JournalPart, replayPart } from './journal.ts';

/** Reads from a live run's journal which hosts it had, and how much GPU memory was used. */

/** Options for the largest set of hosts that were up at once, as those described themselves. */
export function clusterOf({ start, config, events }: JournalPart): PartialConfig {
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
    maxHosts: 1,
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
export function withFittingReplicas(
  cluster: PartialConfig,
  { sessions, shapes }: Trace,
): PartialConfig {
  const { hostTypes, replicas } = cluster;
  if (hostTypes === undefined || replicas === undefined) return cluster;
  const gpuMillis = sessions.shape.reduce((max, at) => Math.max(max, shapes[at]!.gpuMillis), 0);
  const fitting = hostTypes.filter(({ gpus }) => 1000 * gpus >= gpuMillis).length;
  return { ...cluster, replicas: Math.max(1, Math.min(replicas, fitting)) };
}

/** What hosts measured during a run in which cells could share GPUs. */
export interface SharedMemory {
  /** by session number: the most memory that its process held on one GPU, with its CUDA context */
  readonly sessionMb: ReadonlyMap<number, number>;
  /** simulator options for the size of a CUDA context, and the RAM for parked processes */
  readonly config: PartialConfig;
}

/**
 * Reads the GPU memory that a live run used; undefined if it had no shared GPU. Replaying the
 * journal must reproduce the run's decisions.
 */
export function sharedMemoryOf(part: JournalPart): SharedMemory | undefined {
  if (part.config.gpuSharing !== 'managed') return undefined;
  const sessionMb = new Map<number, number>();
  let state: State;
  const { core } = replayPart(part, {
    watch: (watched) => {
      state = watched;
    },
    before: () => undefined,
    after: (event) => {
      if (event.kind !== 'cards-kept' || event.kept === undefined) return;
      const session = state.containers.get(event.container)?.session ?? -1;
      const { keptMb, cards } = event.kept;
      const mb = Math.ceil(keptMb / Math.max(1, cards.length));
      sessionMb.set(session, Math.max(sessionMb.get(session) ?? 0, mb));
    },
  });
  const hosts = core.state.hosts.filter(({ gpus }) => gpus.some(isShareable));
  if (hosts.length === 0) return undefined;
  const contextsMb = hosts.flatMap(({ gpus }) => gpus.flatMap(({ contextMb }) => contextMb || []));
  const parkableMb = hosts.flatMap((host) => host.parkableMb ?? []);
  const config: PartialConfig = {
    modelSizesFrom: 'trace',
    // Recorded run times already include the slowdown from sharing a GPU, so simulate none.
    cellGpuLoad: 0,
    ...(contextsMb.length > 0 && { gpuContextMb: Math.min(...contextsMb) }),
    ...(sessionMb.size === 0 && { gpuContextMb: 0 }),
    ...(part.config.parkedMb < 0 && parkableMb.length > 0 && { parkedMb: Math.min(...parkableMb) }),
  };
  return { sessionMb, config };
}
