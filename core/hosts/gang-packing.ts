import { hostTypesOf, servesPartition } from '../config/config.ts';
import type { Config, HostType } from '../config/options.ts';
import type { Execution } from '../state/execution.ts';
import { countWholeIdleGpus, excludedGpuMillis, type Host } from '../state/host.ts';
import type { HostConstraints } from '../state/partitions.ts';
import {
  copyVector,
  type ResourceVector,
  resourceVector,
  subtractFrom,
} from '../state/resources.ts';
import type { SchedulerState } from '../state/state.ts';
import { hostTypeFits, isHostInStartBackoff } from './replica-admission.ts';

/**
 * Where the GPUs of a gang go. A gang is a job with more GPUs than any host has, or one that ran on
 * several hosts in its log. Each of its parts takes whole GPUs of one host, and the same share of
 * the job's cores and memory.
 */

type Need = Readonly<ResourceVector>;

/** What a job asks of the hosts. `hostCount` is a result of `keptHostCount`. */
export interface GangRequest extends HostConstraints {
  readonly need: Need;
  readonly hostCount?: number | undefined;
}

/** The number of GPUs that one host can contribute to a multi-host job. */
export interface HostGpuOffer {
  readonly host: Host;
  readonly gpus: number;
}

/** The part of a multi-host job's resources, `need`, that goes with `gpus` of its GPUs. */
export function gangResourceShare(need: Need, gpus: number): ResourceVector {
  const part = (amount: number): number => Math.floor((amount * gpus * 1000) / need.gpuMillis);
  return resourceVector(part(need.cpuMillis), part(need.memoryMb), gpus * 1000, part(need.vramMb));
}

/** How many of a multi-host job's GPUs fit into `free`, each with its share of CPU and memory. */
function gpusIn(free: Need, need: Need): number {
  const by = (have: number, wanted: number): number =>
    wanted === 0 ? Number.POSITIVE_INFINITY : (have * need.gpuMillis) / wanted / 1000;
  return Math.floor(
    Math.min(
      free.gpuMillis / 1000,
      by(free.cpuMillis, need.cpuMillis),
      by(free.memoryMb, need.memoryMb),
      by(free.vramMb, need.vramMb),
    ),
  );
}

function suits(type: HostType, { gpuType, partition }: HostConstraints): boolean {
  return (gpuType === '' || gpuType === type.gpuType) && servesPartition(type, partition);
}

/** The GPUs of each part of a job on `hostCount` hosts: as equal as possible, the largest first. */
function evenShares({ gpuMillis }: Need, hostCount: number): number[] {
  return Array.from({ length: hostCount }, (_, at) =>
    Math.ceil((gpuMillis / 1000 - at) / hostCount),
  );
}

/**
 * The number of hosts for a job that ran on `recorded` hosts. Undefined if its GPUs cannot be
 * divided among that many, or if its parts are too large for the hosts of these types.
 */
export function keptHostCount(
  types: readonly HostType[],
  job: GangRequest,
  recorded: number | undefined,
): number | undefined {
  if (recorded === undefined || recorded < 2 || job.need.gpuMillis < 1000 * recorded)
    return undefined;
  const largest = gangResourceShare(job.need, evenShares(job.need, recorded)[0]!);
  return types.some((type) => hostTypeFits(type, largest, job)) ? recorded : undefined;
}

/**
 * The fewest hosts that could hold a multi-host job in an empty cluster, as host type indexes,
 * roomiest first. Undefined if the cluster cannot hold the job, or if the job has no `hostCount`
 * and one host has enough GPUs for it.
 */
export function minimalGangHostTypes(config: Config, job: GangRequest): number[] | undefined {
  const { need, hostCount } = job;
  if (need.gpuMillis === 0) return undefined;
  const rooms: { type: number; gpus: number; hosts: number }[] = [];
  let unfilled = config.hosts;
  for (const [type, spec] of hostTypesOf(config).entries()) {
    // A fixed-size cluster takes hosts of each type in the listed order, until it has
    // `config.hosts`.
    const hosts = config.fixed ? Math.min(unfilled, spec.maxHosts) : spec.maxHosts;
    unfilled -= hosts;
    if (!suits(spec, job)) continue;
    if (hostCount === undefined && spec.gpus * 1000 >= need.gpuMillis) return undefined;
    const free = resourceVector(spec.cpuMillis, spec.memoryMb, spec.gpus * 1000, spec.vramMb);
    rooms.push({ type, gpus: gpusIn(free, need), hosts });
  }
  const shares = hostCount === undefined ? undefined : evenShares(need, hostCount);
  const taken: number[] = [];
  let left = need.gpuMillis / 1000;
  for (const { type, gpus, hosts } of rooms.sort((a, b) => b.gpus - a.gpus)) {
    for (let count = 0; count < hosts && left > 0 && gpus > 0; count++) {
      const share = shares?.[taken.length] ?? gpus;
      if (share > gpus || taken.push(type) > config.hosts) return undefined;
      left -= share;
    }
  }
  return left > 0 ? undefined : taken;
}

export function minimalHostTypesForExecution(
  state: SchedulerState,
  gang: Execution,
): number[] | undefined {
  return minimalGangHostTypes(state.config, gang);
}

/**
 * How many hosts of a type a multi-host job can use, given `plan`, the host types that
 * `minimalGangHostTypes` chose for the job. Unlimited if the plan has no other type.
 */
export function maxGangHostsOfType(plan: readonly number[], type: number): number {
  const count = plan.filter((each) => each === type).length;
  return count === plan.length ? Number.POSITIVE_INFINITY : count;
}

/**
 * Chooses the fewest hosts among `rooms` that together hold a multi-host job: those with most room
 * first, and for the remainder the smallest that suffices, which leaves larger ones to other jobs.
 * A job with a `hostCount` gets exactly that many. Undefined if there is too little room, or more
 * hosts are needed than `spreadExtraHosts` allows.
 */
export function packGangOntoHosts(
  state: SchedulerState,
  gang: Execution,
  rooms: readonly HostGpuOffer[],
): HostGpuOffer[] | undefined {
  if (gang.hostCount !== undefined) return packShares(evenShares(gang.need, gang.hostCount), rooms);
  const sorted = rooms
    .filter(({ gpus }) => gpus > 0)
    .sort((a, b) => b.gpus - a.gpus || a.host.id - b.host.id);
  const taken: HostGpuOffer[] = [];
  let left = gang.need.gpuMillis / 1000;
  for (const [at, room] of sorted.entries()) {
    if (room.gpus < left) {
      taken.push(room);
      left -= room.gpus;
      continue;
    }
    let last = room;
    for (const other of sorted.slice(at))
      if (other.gpus >= left && other.gpus < last.gpus) last = other;
    taken.push({ host: last.host, gpus: left });
    const { spreadExtraHosts: extra } = state.config;
    const isTight =
      extra === -1 || taken.length <= minimalHostTypesForExecution(state, gang)!.length + extra;
    return isTight ? taken : undefined;
  }
  return undefined;
}

/** Puts each share, largest first, on another host: the one with the least room that suffices. */
function packShares(
  shares: readonly number[],
  rooms: readonly HostGpuOffer[],
): HostGpuOffer[] | undefined {
  const left = rooms
    .filter(({ gpus }) => gpus >= shares.at(-1)!)
    .sort((a, b) => a.gpus - b.gpus || a.host.id - b.host.id);
  const taken: HostGpuOffer[] = [];
  for (const gpus of shares) {
    const at = left.findIndex((room) => room.gpus >= gpus);
    if (at === -1) return undefined;
    taken.push({ host: left.splice(at, 1)[0]!.host, gpus });
  }
  return taken;
}

/**
 * The number of GPUs that a multi-host job could get on this host now. On a booting host, only the
 * GPUs not yet promised to other work count.
 */
export function idleGpuOffer(state: SchedulerState, gang: Execution, host: Host): HostGpuOffer {
  const isOpen =
    suits(state.hostTypes[host.type]!, gang) &&
    !host.isSuspect &&
    (host.reservedFor === -1 || host.reservedFor === gang.id) &&
    !isHostInStartBackoff(state, host, state.sessions[gang.session]!);
  if (!isOpen) return { host, gpus: 0 };
  const free = copyVector(host.idle);
  if (host.state === 'pending') subtractFrom(free, host.nominated);
  else if (state.config.deviceIds) free.gpuMillis = countWholeIdleGpus(host) * 1000;
  return { host, gpus: gpusIn(free, gang.need) };
}

/** The number of GPUs that a multi-host job could get on this host if nothing else ran there. */
export function fullHostGpuOffer(state: SchedulerState, gang: Execution, host: Host): HostGpuOffer {
  if (!suits(state.hostTypes[host.type]!, gang) || host.isSuspect) return { host, gpus: 0 };
  const free = { ...host.spec, gpuMillis: host.spec.gpuMillis - excludedGpuMillis(host) };
  return { host, gpus: gpusIn(free, gang.need) };
}

/**
 * Finds an empty host to release from a cluster at its maximum size, so that a host of the type
 * that the oldest waiting multi-host job lacks can be added.
 */
export function emptyHostBlockingGang(state: SchedulerState): Host | undefined {
  const gang = state.queue.gangs[0];
  if (gang === undefined) return undefined;
  const { config, hostTypes, hostsOfType, bounds, up } = state;
  if (hostTypes.length === 1 || up.length < bounds.max) return undefined;
  if (config.fixed || config.scaling === 'none') return undefined;
  const plan = minimalHostTypesForExecution(state, gang)!;
  const lacks = plan.some((type, at) => hostsOfType[type]! <= at - plan.indexOf(type));
  if (!lacks) return undefined;
  const hosts = up.map((id) => state.hosts[id]!);
  return hosts.find(
    ({ type, containers }) =>
      containers.length === 0 && hostsOfType[type]! > maxGangHostsOfType(plan, type),
  );
}
