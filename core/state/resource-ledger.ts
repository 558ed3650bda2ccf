import { markHostDirty } from './dirty-marks.ts';
import type { Execution, HostAllocation } from './execution.ts';
import { deviceIdsInBits, type MemoryClaim, processInContainer } from './gpu.ts';
import {
  accountBoundGpus,
  allocateOn,
  devicesAreFree,
  devicesCanHold,
  type Host,
  installedGpuMillis,
  releaseOn,
  setHeldDevices,
} from './host.ts';
import { remainingVictims, rivalNomineesOn } from './preemption-nominations.ts';
import {
  addInto,
  copyVector,
  fitsIn,
  type ResourceVector,
  resourceVector,
  subtractFrom,
} from './resources.ts';
import type { KernelReplicaSlot, Session } from './session.ts';
import { emitFact, type SchedulerState } from './state.ts';

/**
 * Allocates and releases the resources of hosts. Each function changes the host, the cluster's
 * totals and the host index together, so that they cannot drift apart. *Allocated* GPUs are those
 * given to cells or to whole sessions; *bound* GPUs are those that cells use.
 */

/**
 * Whether the host can allocate `need` now. A reserved host serves only the execution that it is
 * reserved for; `cell` is undefined if the allocation is not for an execution.
 */
export function canAllocate(
  state: SchedulerState,
  host: Host,
  need: Readonly<ResourceVector>,
  cell: Execution | undefined,
  isOpen = host.state === 'up',
): boolean {
  return (
    fitsIn(need, host.idle) &&
    isOpen &&
    !host.isSuspect &&
    !isReservedAgainst(state, host, need, cell) &&
    (!state.config.deviceIds || devicesCanHold(host, need.gpuMillis))
  );
}

/** Whether an allocation on the host could take what is kept for another waiting cell. */
export function isReservedAgainst(
  state: SchedulerState,
  host: Host,
  need: Readonly<ResourceVector>,
  cell: Execution | undefined,
): boolean {
  if (host.reservedFor !== -1)
    return host.reservedFor !== cell?.id && !passesReservation(state, host, need);
  if (state.nominees.length === 0 || cell === undefined) return false;
  return rivalNomineesOn(state, host, cell).some((rival) => takesFrom(state, host, need, rival));
}

/** The waiting execution for which the host is reserved. */
export function reservingExecution(
  { reservers }: SchedulerState,
  { reservedFor }: Host,
): Execution {
  return [...reservers].find(({ id }) => id === reservedFor)!;
}

/** Whether an allocation could take GPUs, cores or memory that the rival's nomination needs. */
function takesFrom(
  state: SchedulerState,
  host: Host,
  need: Readonly<ResourceVector>,
  rival: Execution,
): boolean {
  const { gpus, isDue, plan } = rival.nomination!;
  const isFree = (gpu: number): boolean => devicesAreFree(host, need.gpuMillis, 1 << gpu);
  if (need.gpuMillis > 0 && deviceIdsInBits(gpus).some(isFree)) return true;
  if (!isDue || plan.claim !== undefined) return false;
  const left = copyVector(host.idle);
  for (const victim of remainingVictims(state, rival.nomination!))
    if (victim.claim === undefined) addInto(left, victim.need);
  subtractFrom(left, need);
  left.gpuMillis = rival.need.gpuMillis;
  return !fitsIn(rival.need, left);
}

/**
 * Whether a notebook's cell without GPUs may run on a host that is reserved for a waiting cell. It
 * may while that cell lacks GPUs anyway, or if the cores and memory suffice for both.
 */
function passesReservation(state: SchedulerState, host: Host, need: Readonly<ResourceVector>) {
  if (need.gpuMillis > 0 || !state.keepsKernels) return false;
  const awaited = reservingExecution(state, host).need;
  const { gpuMillis, cpuMillis, memoryMb } = host.idle;
  if (awaited.gpuMillis > gpuMillis) return true;
  return (
    awaited.cpuMillis + need.cpuMillis <= cpuMillis && awaited.memoryMb + need.memoryMb <= memoryMb
  );
}

/**
 * Allocates the execution's resources on a host, and counts its GPUs as in use by a cell. `wanted`
 * is a bit set of specific GPUs, or 0 for any.
 */
export function allocate(
  state: SchedulerState,
  execution: Execution,
  host: Host,
  wanted = 0,
): void {
  execution.host = host.id;
  allocatePart(state, execution, execution, wanted);
}

/**
 * Replaces an execution's whole GPUs with the same number of GPUs on the same host. Each new GPU
 * must be free or already belong to the execution.
 */
export function exchangeDevices(
  state: SchedulerState,
  execution: Execution,
  devices: number,
): void {
  const host = state.hosts[execution.host]!;
  host.freeDevices = (host.freeDevices | execution.devices) & ~devices;
  execution.devices = devices;
  markHostDirty(state, host.id);
}

/** Allocates the resources of a multi-host job on each of its hosts. */
export function allocateGangParts(
  state: SchedulerState,
  gang: Execution,
  parts: readonly HostAllocation[],
): void {
  gang.parts = parts;
  gang.host = parts[0]!.host;
  for (const part of parts) allocatePart(state, gang, part, 0);
}

function allocatePart(
  state: SchedulerState,
  execution: Execution,
  part: HostAllocation,
  wanted: number,
): void {
  const host = state.hosts[part.host]!;
  const { need } = part;
  allocateOn(host, need, part, state.config.deviceIds, wanted);
  countAllocated(state, host, execution.session, execution.cell, need.gpuMillis, 1);
  countBinding(state, execution, host, need.gpuMillis, 1);
  if (state.placement.poolOf !== undefined && host.poolClass === 0) {
    host.poolClass = state.placement.poolOf(need.gpuMillis);
  }
  state.index.touch(host);
}

/** A shared GPU is allocated once, however many cells use it. They book no cores or host memory. */
export const SHARED_GPU_RESOURCES: Readonly<ResourceVector> = resourceVector(0, 0, 1000, 0);

/** Lets the execution share a GPU that no cell has to itself. */
export function allocateShared(
  state: SchedulerState,
  execution: Execution,
  host: Host,
  gpu: number,
  claim: MemoryClaim,
): void {
  execution.host = host.id;
  execution.sharedDevice = gpu;
  execution.claim = claim;
  if (host.gpus[gpu]!.cells++ > 0) return;
  holdDevices(state, host, host.heldDevices & ~(1 << gpu));
  allocatePart(state, execution, partOfSharedGpu(host, gpu), 1 << gpu);
}

function releaseShared(state: SchedulerState, execution: Execution): void {
  const host = state.hosts[execution.host]!;
  const gpu = execution.sharedDevice;
  const proc = processInContainer(host, execution.container);
  if (proc !== undefined) proc.claim = undefined;
  execution.claim = undefined;
  execution.sharedDevice = -1;
  if (--host.gpus[gpu]!.cells === 0) releasePart(state, execution, partOfSharedGpu(host, gpu));
  markHostDirty(state, host.id, 1 << gpu);
}

function partOfSharedGpu({ id }: Host, gpu: number): HostAllocation {
  return {
    host: id,
    need: SHARED_GPU_RESOURCES,
    container: -1,
    devices: 1 << gpu,
    sharedDevice: -1,
  };
}

/** Frees the resources that are allocated to the execution, on each of its hosts. */
export function releaseExecution(state: SchedulerState, execution: Execution): void {
  if (execution.claim !== undefined) releaseShared(state, execution);
  else if (execution.parts === undefined) releasePart(state, execution, execution);
  else for (const part of execution.parts) releasePart(state, execution, part);
  execution.host = -1;
}

function releasePart(state: SchedulerState, execution: Execution, part: HostAllocation): void {
  const host = state.hosts[part.host]!;
  const { need } = part;
  releaseOn(host, need, part, state.config.deviceIds);
  countBinding(state, execution, host, need.gpuMillis, -1);
  countAllocated(state, host, execution.session, execution.cell, need.gpuMillis, -1);
  if (host.allocated.gpuMillis === 0 && host.running === 0) host.poolClass = 0;
  state.index.touch(host);
  markHostDirty(state, host.id, need === SHARED_GPU_RESOURCES ? 0 : -1);
}

/** Records whether a device is missing from its host. Missing devices add no GPU-hours. */
export function setDeviceMissing(
  { totals }: SchedulerState,
  host: Host,
  device: number,
  on: boolean,
): void {
  const [bit, before] = [1 << device, host.missingDevices ?? 0];
  if (on === ((before & bit) !== 0)) return;
  host.missingDevices = before ^ bit;
  const gpuMillis = on ? 1000 : -1000;
  totals.missingGpuMillis += gpuMillis;
  if (host.allocated.gpuMillis > 0) totals.usedHostMissingGpuMillis += gpuMillis;
}

function countAllocated(
  state: SchedulerState,
  host: Host,
  session: number,
  cell: number,
  gpuMillis: number,
  sign: 1 | -1,
): void {
  state.totals.allocatedGpuMillis += sign * gpuMillis;
  const isFirstOrLast = host.allocated.gpuMillis === (sign === 1 ? gpuMillis : 0);
  if (gpuMillis > 0 && isFirstOrLast) {
    state.totals.usedHostGpuMillis += sign * host.spec.gpuMillis;
    state.totals.usedHostMissingGpuMillis +=
      sign * (host.spec.gpuMillis - installedGpuMillis(host));
  }
  if (sign === 1 && isFirstOrLast && state.policy.hosts !== undefined) state.marks.load = true;
  if (state.policy.billing === 'reserved') bill(state, host, sign * gpuMillis);
  emitFact(state, sign === 1 ? 'allocate' : 'release', host.id, session, cell, gpuMillis, '');
}

/** Starts billing these GPUs at their host's price, or stops if `gpuMillis` is negative. */
function bill(state: SchedulerState, host: Host, gpuMillis: number): void {
  const { gpus, pricePerHour } = state.hostTypes[host.type]!;
  if (gpus > 0) state.totals.billedPricePerHour += (gpuMillis / 1000 / gpus) * pricePerHour;
}

/** Counts GPUs that are already allocated as in use by this cell, for reports and billing. */
export function countCellGpusAsBound(
  state: SchedulerState,
  execution: Execution,
  host: number,
): void {
  countBinding(state, execution, state.hosts[host]!, execution.need.gpuMillis, 1);
}

export function countCellGpusAsUnbound(
  state: SchedulerState,
  execution: Execution,
  host: number,
): void {
  countBinding(state, execution, state.hosts[host]!, execution.need.gpuMillis, -1);
}

function countBinding(
  state: SchedulerState,
  { session, cell }: Execution,
  host: Host,
  gpuMillis: number,
  sign: 1 | -1,
): void {
  state.totals.boundGpuMillis += sign * gpuMillis;
  accountBoundGpus(host, sign * gpuMillis, state.now);
  if (state.policy.billing === 'committed') bill(state, host, sign * gpuMillis);
  emitFact(state, sign === 1 ? 'bind' : 'unbind', host.id, session, cell, gpuMillis, '');
}

/**
 * Allocates all of a session's resources on its replica's host, for the lifetime of the replica.
 */
export function reserveSessionResources(
  state: SchedulerState,
  session: Session,
  replica: KernelReplicaSlot,
  host: Host,
): void {
  const { need } = session;
  allocateOn(host, need, replica, state.config.deviceIds);
  countAllocated(state, host, session.id, -1, need.gpuMillis, 1);
  state.index.touch(host);
}

export function unreserveSessionResources(
  state: SchedulerState,
  session: Session,
  replica: KernelReplicaSlot,
  host: Host,
): void {
  const { need } = session;
  releaseOn(host, need, replica, state.config.deviceIds);
  countAllocated(state, host, session.id, -1, need.gpuMillis, -1);
  state.index.touch(host);
}

/**
 * Sets which of the host's GPUs count as allocated because a process occupies them and cannot free
 * them. `devices` is a bit set, and must not include a GPU that a cell has leased.
 */
export function holdDevices(state: SchedulerState, host: Host, devices: number): void {
  if (devices === host.heldDevices) return;
  const gpuMillis = setHeldDevices(host, devices);
  if (gpuMillis === 0) return;
  countAllocated(state, host, -1, -1, Math.abs(gpuMillis), gpuMillis > 0 ? 1 : -1);
  if (state.policy.billing === 'committed') bill(state, host, gpuMillis);
  state.index.touch(host);
}

/**
 * Adds a replica's resource request to the host's total of such requests. Nothing is allocated, so
 * the total may exceed the host's capacity.
 */
export function addSubscription(
  state: SchedulerState,
  host: Host,
  need: Readonly<ResourceVector>,
): void {
  addInto(host.subscribed, need);
  state.totals.subscribedGpuMillis += need.gpuMillis;
  state.index.touch(host);
}

export function removeSubscription(
  state: SchedulerState,
  host: Host,
  need: Readonly<ResourceVector>,
): void {
  subtractFrom(host.subscribed, need);
  state.totals.subscribedGpuMillis -= need.gpuMillis;
  state.index.touch(host);
}
