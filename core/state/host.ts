import type { HostType } from '../config/options.ts';
import { assert } from '../errors.ts';
import type { SharedGpuRecord, TrackedProcess } from './gpu.ts';
import {
  addInto,
  copyVector,
  type ResourceVector,
  resourceVector,
  subtractFrom,
} from './resources.ts';

/**
 * Maximum number of GPUs per host that can be tracked individually, as bits of a 32-bit integer.
 */
export const MAX_DEVICES = 31;

/**
 * The stages of a host's life: booting (`pending`), in service (`up`), being emptied (`draining`),
 * being returned to its provider (`releasing`), and out of the cluster (`gone`).
 */
export type HostLifecycleState = 'pending' | 'up' | 'draining' | 'releasing' | 'gone';

interface FailedStarts {
  count: number;
  backoffs: number;
  retryAt: number;
  /** the other hosts that could take work when the last backoff began */
  healthyHosts: number;
}

/** One GPU server: its resources, GPU devices and containers. Plain data. */
export interface Host {
  readonly id: number;
  readonly type: number;
  readonly gpuType: string;
  /** the type whose `maxHosts` the host counts against, if it has described itself as another */
  requestedType?: number;
  /** The host belongs to the site, so the autoscaler never releases it. */
  isOwn?: true;
  state: HostLifecycleState;
  /** the host has missed heartbeats, and gets no new cells or replicas */
  isSuspect: boolean;
  /** set while the host reaches the gateway but not other hosts; see `HostPartitioned` */
  isApart?: true | undefined;
  /** the container starts that have failed since the last one succeeded; see hosts/start-failures.ts */
  failedStarts?: FailedStarts | undefined;
  /**
   * true if an operator ordered this host to be emptied; a failed migration then does not put the
   * host back in service
   */
  drainOrdered: boolean;
  /** see `DrainRequested` */
  isLeaving?: true | undefined;
  readonly spec: ResourceVector;
  /** free resources: the capacity `spec`, less `allocated` and less the excluded GPUs */
  idle: ResourceVector;
  allocated: ResourceVector;
  /** total needs of the replicas on this host or migrating to it; may exceed the capacity `spec` */
  subscribed: ResourceVector;
  /** bit set of the GPUs that are entirely unallocated and not excluded from use */
  freeDevices: number;
  /** bit set of the GPUs that must not be used */
  excludedDevices: number;
  /**
   * bit set of the GPUs that the host's type lists but the real machine lacks; these GPUs are also
   * in `excludedDevices`
   */
  missingDevices?: number;
  /** bit set of the GPUs that no cell leases, but that a process occupies and cannot free */
  heldDevices: number;
  /** the host's GPUs with their memory; empty unless cells share GPUs */
  readonly gpus: SharedGpuRecord[];
  /** see `GpusMeasured` */
  parkableMb?: number | undefined;
  /** when memory may last have become free on its shared GPUs */
  freedAt?: number;
  /** when the host's latest `sharing` timer fires */
  reviewAt: number;
  /** when the host last admitted a notebook beyond its capacity; see allocation/thrashing-prevention.ts */
  overflowedAt?: number | undefined;
  /** records of the replica processes that have used this host's GPUs */
  readonly processes: TrackedProcess[];
  /**
   * Number of cell runs that have taken GPUs on this host so far. Each run stamps its process with
   * this number (`GpuProcess.turn`), to order the processes by their last use of a GPU.
   */
  turns: number;
  /**
   * for each GPU: the thousandths leased as fractions; 0 if the GPU is idle or leased as a whole
   */
  readonly sharedMillis: number[];
  /**
   * ids of this host's ready or starting containers that serve replicas or cells; excludes `pool`
   */
  readonly containers: number[];
  /** idle containers of the prewarm pool, least recently used first */
  readonly pool: number[];
  /** number of containers that are still starting for this host's prewarm pool */
  poolStarting: number;
  /** number of this host's prewarmed containers that a cell is using and will return to the pool */
  poolTaken: number;
  /** number of executions that are running on this host */
  running: number;
  /**
   * the job size class that this host serves under a placement such as `gandiva-pools`; 0 for none
   */
  poolClass: number;
  /** id of the waiting execution that gets the next free GPUs here; -1 for none */
  reservedFor: number;
  /** id of a long-waiting session that alone may place a replica on this host; -1 for none */
  reservedForSession: number;
  /** while the host boots: its resources that are already promised to waiting cells and kernels */
  nominated: ResourceVector;
  /** position of this host's leaf in the `HostIndex` tree; -1 once the host is gone */
  leaf: number;
  requestedAt: number;
  upAt: number;
  endAt: number;
  end: 'up' | 'released' | 'lost' | 'failed';
  /** when the host's last container left; -1 while it has containers */
  emptySince: number;
  /**
   * thousandths of a GPU that cells hold now; unlike `allocated`, excludes GPUs held by idle
   * kernels
   */
  boundGpuMillis: number;
  /** integral of `boundGpuMillis` over time in ms, up to `boundSince`; reported in hosts.csv */
  boundGpuMs: number;
  boundSince: number;
  executions: number;
  replicasMax: number;
}

export function newHost(id: number, typeIndex: number, type: HostType, at: number): Host {
  const spec = resourceVector(type.cpuMillis, type.memoryMb, type.gpus * 1000, type.vramMb);
  return {
    id,
    type: typeIndex,
    gpuType: type.gpuType,
    state: 'pending',
    isSuspect: false,
    drainOrdered: false,
    spec,
    idle: copyVector(spec),
    allocated: resourceVector(0, 0, 0, 0),
    subscribed: resourceVector(0, 0, 0, 0),
    // Shift instead of using `**`, whose float result would make V8 box this field in every host.
    freeDevices: type.gpus > MAX_DEVICES ? 0 : ~(-1 << type.gpus),
    excludedDevices: 0,
    heldDevices: 0,
    gpus: [],
    reviewAt: -1,
    overflowedAt: undefined,
    processes: [],
    turns: 0,
    sharedMillis: [],
    containers: [],
    pool: [],
    poolStarting: 0,
    poolTaken: 0,
    running: 0,
    poolClass: 0,
    reservedFor: -1,
    reservedForSession: -1,
    nominated: resourceVector(0, 0, 0, 0),
    leaf: -1,
    requestedAt: at,
    upAt: -1,
    endAt: -1,
    end: 'up',
    emptySince: -1,
    boundGpuMillis: 0,
    boundGpuMs: 0,
    boundSince: 0,
    executions: 0,
    replicasMax: 0,
  };
}

/** The part of a host that says which of its resources are taken. */
export type HostResourceUse = Pick<
  Host,
  'id' | 'idle' | 'allocated' | 'freeDevices' | 'excludedDevices' | 'sharedMillis'
>;

/** The GPU devices that an execution or replica holds on a host, if device ids are tracked. */
export interface DeviceLease {
  /** bit set of the GPUs that are leased as a whole */
  devices: number;
  /** id of the GPU of which a fraction is leased; -1 for none */
  sharedDevice: number;
}

/** Every device that `lease` uses, whole or a share, as a bit set. */
export function leasedDeviceBits({ devices, sharedDevice }: DeviceLease): number {
  return sharedDevice === -1 ? devices : devices | (1 << sharedDevice);
}

export function countBits(mask: number): number {
  let count = 0;
  for (let rest = mask; rest !== 0; rest &= rest - 1) count++;
  return count;
}

/** For each GPU of the host, the capacity that is still free, in thousandths of that GPU. */
export function freeMillisPerGpu(host: Host): number[] {
  const shares: number[] = [];
  for (let device = 0; device < host.spec.gpuMillis / 1000; device++) {
    const isFree = (host.freeDevices & (1 << device)) !== 0;
    const isExcluded = (host.excludedDevices & (1 << device)) !== 0;
    const shared = device < host.sharedMillis.length ? host.sharedMillis[device]! : 0;
    shares.push(isFree || (shared > 0 && !isExcluded) ? 1000 - shared : 0);
  }
  return shares;
}

export function countWholeIdleGpus(host: Host): number {
  return countBits(host.freeDevices);
}

/**
 * Whether the host's individual GPUs can hold a request of `gpuMillis`. A fraction needs room on a
 * single GPU; a request for one GPU or more needs entirely free GPUs.
 */
export function devicesCanHold(host: HostResourceUse, gpuMillis: number): boolean {
  if (gpuMillis === 0) return true;
  if (gpuMillis >= 1000) return countBits(host.freeDevices) * 1000 >= gpuMillis;
  return host.freeDevices !== 0 || bestSharedDevice(host, gpuMillis) !== -1;
}

/**
 * Id of the fullest partly used GPU that still has room for `gpuMillis`, or -1 if none has. Ties go
 * to the lower id.
 */
function bestSharedDevice(host: HostResourceUse, gpuMillis: number): number {
  let best = -1;
  let max = 0;
  for (let device = 0; device < host.sharedMillis.length; device++) {
    const used = host.sharedMillis[device]!;
    if (used === 0 || used + gpuMillis > 1000) continue;
    if ((host.excludedDevices & (1 << device)) !== 0) continue;
    if (used > max) {
      best = device;
      max = used;
    }
  }
  return best;
}

/** Whether the specific devices in the bit set `wanted` can be leased. */
export function devicesAreFree(host: HostResourceUse, gpuMillis: number, wanted: number): boolean {
  if ((host.freeDevices & wanted) === wanted) return true;
  const used = host.sharedMillis[lowestOf(wanted)] ?? 0;
  return gpuMillis < 1000 && used > 0 && used + gpuMillis <= 1000;
}

/** Whether the GPU works, and no cell has it to itself. */
export function isGpuOpenForSharing(
  { gpus, freeDevices, heldDevices }: Host,
  gpu: number,
): boolean {
  const known = gpus[gpu];
  return (
    known !== undefined && (known.cells > 0 || ((freeDevices | heldDevices) & (1 << gpu)) !== 0)
  );
}

function lowestOf(devices: number): number {
  return 31 - Math.clz32(devices & -devices);
}

/**
 * Takes GPUs from the host and records them in `lease`. `wanted` is a bit set of specific GPUs to
 * take, or 0 for any.
 */
function takeDevices(host: Host, gpuMillis: number, lease: DeviceLease, wanted: number): void {
  lease.devices = 0;
  lease.sharedDevice = -1;
  if (gpuMillis === 0) return;
  if (gpuMillis < 1000) {
    let device = wanted === 0 ? bestSharedDevice(host, gpuMillis) : lowestOf(wanted);
    if (device === -1) device = lowestOf(host.freeDevices);
    host.freeDevices &= ~(1 << device);
    while (host.sharedMillis.length <= device) host.sharedMillis.push(0);
    host.sharedMillis[device]! += gpuMillis;
    lease.sharedDevice = device;
    return;
  }
  let taken = 0;
  for (let left = gpuMillis; left > 0; left -= 1000) {
    const from = wanted === 0 ? host.freeDevices : host.freeDevices & wanted;
    const lowest = from & -from;
    if (lowest === 0) fail(host, 'leased more devices than it has');
    taken |= lowest;
    host.freeDevices &= ~lowest;
  }
  lease.devices = taken;
}

function returnDevices(host: HostResourceUse, gpuMillis: number, lease: DeviceLease): void {
  if (lease.sharedDevice !== -1) {
    const device = lease.sharedDevice;
    host.sharedMillis[device]! -= gpuMillis;
    const excluded = (host.excludedDevices & (1 << device)) !== 0;
    if (host.sharedMillis[device] === 0 && !excluded) host.freeDevices |= 1 << device;
  }
  host.freeDevices |= lease.devices & ~host.excludedDevices;
  lease.devices = 0;
  lease.sharedDevice = -1;
}

/**
 * Allocates `need` on the host, on the devices `wanted` if not 0. The caller has checked that it
 * fits.
 */
export function allocateOn(
  host: Host,
  need: Readonly<ResourceVector>,
  lease: DeviceLease,
  deviceIds: boolean,
  wanted = 0,
): void {
  subtractFrom(host.idle, need);
  addInto(host.allocated, need);
  if (!(host.idle.gpuMillis >= 0)) fail(host, 'has given away more than it has');
  if (deviceIds) takeDevices(host, need.gpuMillis, lease, wanted);
}

/** Returns to the host the resources and GPU devices that `allocateOn` took for `lease`. */
export function releaseOn(
  host: HostResourceUse,
  need: Readonly<ResourceVector>,
  lease: DeviceLease,
  deviceIds: boolean,
): void {
  addInto(host.idle, need);
  subtractFrom(host.allocated, need);
  if (!(host.allocated.gpuMillis >= 0)) fail(host, 'got back more than it gave');
  if (deviceIds) returnDevices(host, need.gpuMillis, lease);
}

/**
 * Takes a device out of use. The caller must end any lease on the device at once: until then,
 * the device is subtracted from the host's idle GPUs twice.
 */
export function excludeDevice(host: Host, device: number): void {
  host.freeDevices &= ~(1 << device);
  host.excludedDevices |= 1 << device;
  host.idle.gpuMillis -= 1000;
}

export function restoreDevice(host: Host, device: number): void {
  host.excludedDevices &= ~(1 << device);
  host.freeDevices |= 1 << device;
  host.idle.gpuMillis += 1000;
}

/** The GPUs that the host really has, including broken ones. */
export function installedGpuMillis({ spec, missingDevices }: Host): number {
  return missingDevices ? spec.gpuMillis - 1000 * countBits(missingDevices) : spec.gpuMillis;
}

export function excludedGpuMillis(host: Host): number {
  return 1000 * countBits(host.excludedDevices);
}

/**
 * Updates the host's GPU-time accounting when a cell takes GPUs or, if `gpuMillis` is negative,
 * gives them back.
 */
export function accountBoundGpus(host: Host, gpuMillis: number, at: number): void {
  host.boundGpuMs += host.boundGpuMillis * (at - host.boundSince);
  host.boundSince = at;
  host.boundGpuMillis += gpuMillis;
}

/**
 * Throws an assertion error about the host. Callers run for every cell, so they use this instead of
 * `assert` to avoid building the message each time.
 */
function fail(host: HostResourceUse, what: string): void {
  assert(false, `host ${host.id} ${what}`);
}

/** Sets `heldDevices`, and returns by how much that changes the allocated GPUs, in thousandths. */
export function setHeldDevices(host: Host, devices: number): number {
  const gpuMillis = 1000 * (countBits(devices) - countBits(host.heldDevices));
  host.freeDevices = (host.freeDevices | host.heldDevices) & ~devices & ~host.excludedDevices;
  host.heldDevices = devices;
  for (const proc of host.processes) proc.held &= devices;
  host.idle.gpuMillis -= gpuMillis;
  host.allocated.gpuMillis += gpuMillis;
  return gpuMillis;
}
