import { awaitsOwnGpu, lastProcessIfReusable } from '../gpus/gpu-affinity.ts';
import {
  canRestoreToOtherGpus,
  gpuBitsAwaitedBySuspended,
  gpuBitsNeededToResume,
  isSmallGpu,
  processHasEnoughGpus,
  unavailableProcessGpuBits,
  wholeGpuCount,
} from '../gpus/gpu-choice.ts';
import { newTrackedProcess } from '../gpus/process-tracking.ts';
import { admitsMigration, couldHoldReplica } from '../hosts/replica-admission.ts';
import { canBeginMove } from '../kernels/migrations.ts';
import { CELL_WAIT_PRESETS, type CellPlan, type CellWait } from '../state/cell-plan-types.ts';
import type { Execution } from '../state/execution.ts';
import {
  deviceBitsOf,
  deviceIdsInBits,
  hasCudaStarted,
  processInContainer,
  type TrackedProcess,
} from '../state/gpu.ts';
import { ALL_GPU_BITS, allowedGpuBits } from '../state/gpu-type-matching.ts';
import {
  countBits,
  devicesAreFree,
  devicesCanHold,
  type Host,
  type HostResourceUse,
} from '../state/host.ts';
import { isReservedAgainst } from '../state/resource-ledger.ts';
import { copyVector, fitsIn } from '../state/resources.ts';
import { isReplicaAvailable } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { mayMigrate, type PlacementCandidate } from './candidates.ts';
import { computeEvictionCosts, evictionMethod } from './eviction-methods.ts';
import { awaitsPinnedReplica, canReplicaRunCell, chooseExecutor } from './executor-choice.ts';
import { hostParkedProcessesToEnd } from './handover-host-view.ts';

/** Plans for a cell that gets its GPUs to itself. */

export function planWholeGpus(state: SchedulerState, cell: Execution): CellPlan | CellWait {
  if (cell.state === 'suspended')
    return (
      planWholeGpusAt(state, cell, wholeGpuCandidates(state, cell)[0]!) ??
      CELL_WAIT_PRESETS.ownGpusTaken
    );
  const session = state.sessions[cell.session]!;
  const home = lastProcessIfReusable(state, session, cell);
  if (!home && awaitsLastExecutor(state, cell)) return CELL_WAIT_PRESETS.ownGpus;
  const replica = home ? session.lastReplica : chooseExecutor(state, session, cell);
  if (replica === -1) return CELL_WAIT_PRESETS.noGpus;
  const { host: id, container } = session.replicas[replica]!;
  const host = state.hosts[id]!;
  return wholePlan(host, replica, home?.devices ?? chooseGpus(state, host, container, cell));
}

/** The plan to run the cell on a host that has idle GPUs, but no replica of its kernel yet. */
export function planCellOnNewHost(state: SchedulerState, cell: Execution, host: Host): CellPlan {
  return wholePlan(host, -1, chooseGpus(state, host, -1, cell));
}

/**
 * Chooses GPUs again for a cell whose GPUs were allocated before its replica migrated. Returns
 * undefined if a busy or stuck process occupies the best GPUs.
 */
export function replanGpusAfterMigration(
  state: SchedulerState,
  cell: Execution,
): CellPlan | undefined {
  const host = state.hosts[cell.host]!;
  if (!state.keepsGpus || cell.devices === 0) return wholePlan(host, cell.replica, cell.devices);
  const trial = { ...host, freeDevices: host.freeDevices | cell.devices };
  const chosen = chooseGpus(state, trial, cell.container, cell);
  const isOccupied = host.processes.some(
    ({ devices, state: at, isBusy }) =>
      (devices & chosen) !== 0 && at !== 'parked' && (isBusy || at === 'stuck'),
  );
  return isOccupied ? undefined : wholePlan(host, cell.replica, chosen);
}

/** Whether the cell still waits for the process that ran its kernel's previous cell. */
export function awaitsLastExecutor(state: SchedulerState, cell: Execution): boolean {
  const session = state.sessions[cell.session]!;
  return awaitsOwnGpu(state, session, cell) || awaitsPinnedReplica(state, session, cell);
}

/**
 * The places where the cell could run without losing a value. A process that is bound to GPUs has
 * two: its own GPUs, and others after a restart. A suspended cell has only the GPUs that it had.
 */
export function wholeGpuCandidates(state: SchedulerState, cell: Execution): PlacementCandidate[] {
  const session = state.sessions[cell.session]!;
  const place = (replica: number, host: Host, container: number): PlacementCandidate => {
    const proc = processInContainer(host, container) ?? newTrackedProcess(container, session.id);
    return { replica, host, gpu: -1, proc, isMove: false };
  };
  if (cell.state === 'suspended')
    return [place(cell.replica, state.hosts[cell.ranOn]!, cell.container)];
  const candidates: PlacementCandidate[] = [];
  for (const [index, { host: id, container }] of session.replicas.entries()) {
    if (!isReplicaAvailable(session, index, cell.yielded)) continue;
    const home = place(index, state.hosts[id]!, container);
    const isBound = requiredGpuBits(state, cell, home) !== 0;
    const isTied = session.pinned || (isBound && !home.proc.canRestart);
    if (isTied && index === session.lastReplica && isHostUpAndResponsive(home.host)) return [home];
    candidates.push(home);
    if (isBound && home.proc.canRestart) candidates.push({ ...home, isMove: true });
  }
  if (!mayMigrate(state, session) || !canBeginMove(state, session)) return candidates;
  for (const host of state.up.map((id) => state.hosts[id]!))
    if (couldHoldReplica(state, host, session)) candidates.push(place(-1, host, -1));
  return candidates;
}

export function isHostUpAndResponsive({ state, isSuspect }: Host): boolean {
  return state === 'up' && !isSuspect;
}

/** The specific GPUs that the cell needs on the candidate's host, as a bit set; 0 for any. */
export function requiredGpuBits(
  state: SchedulerState,
  cell: Execution,
  { proc, isMove }: PlacementCandidate,
): number {
  if (cell.state === 'suspended') return gpuBitsNeededToResume(state, cell);
  const { gpuMillis } = cell.need;
  const isBound =
    !isMove &&
    processHasEnoughGpus(proc, gpuMillis) &&
    hasCudaStarted(proc) &&
    !canRestoreToOtherGpus(state, proc, gpuMillis);
  return isBound ? proc.devices : 0;
}

export function planWholeGpusAt(
  state: SchedulerState,
  cell: Execution,
  candidate: PlacementCandidate,
): CellPlan | undefined {
  const { host, replica, proc, isMove } = candidate;
  const session = state.sessions[cell.session]!;
  const isSuspended = cell.state === 'suspended';
  let isAdmitted: boolean;
  if (isSuspended) isAdmitted = !isReservedAgainst(state, host, cell.need, cell);
  else if (replica === -1) isAdmitted = admitsMigration(state, host, session, cell);
  else isAdmitted = canReplicaRunCell(state, session, replica, cell, host);
  if (!isAdmitted) return undefined;
  const devices = isSuspended
    ? cell.turn!.pause!.devices
    : chooseGpus(state, host, proc.container, cell);
  return wholeGpusFit(state, cell, candidate, devices)
    ? wholePlan(host, replica, devices, isMove)
    : undefined;
}

/** Whether the host has free capacity for the cell on the GPUs `devices`; 0 stands for any. */
export function wholeGpusFit(
  state: SchedulerState,
  cell: Execution,
  candidate: PlacementCandidate,
  devices: number,
): boolean {
  const { need } = cell;
  const { host, proc } = candidate;
  const free = freeCapacity(host, gpuBitsHeldByProcess(host, proc));
  if (!fitsIn(need, free.idle)) return false;
  if (devices === 0) return devicesCanHold(free, need.gpuMillis);
  const bound = requiredGpuBits(state, cell, candidate);
  if (bound !== 0 && (devices & ~bound) !== 0) return false;
  // A parked process returns to all its GPUs, even if the cell asks for fewer.
  const further = cell.state === 'suspended' || proc.state === 'parked' ? bound & ~devices : 0;
  return devicesAreFree(free, need.gpuMillis, devices) && (further & ~free.freeDevices) === 0;
}

function wholePlan({ id: host }: Host, replica: number, devices: number, isMove = false): CellPlan {
  return { kind: 'plan', host, replica, devices, isMove, claim: undefined, isOverflow: false };
}

/** What the host has free once the GPUs `held`, which a process occupies, are counted as free. */
function freeCapacity(host: Host, held: number): HostResourceUse {
  if (held === 0) return host;
  const { id, allocated, excludedDevices, sharedMillis } = host;
  const idle = copyVector(host.idle);
  idle.gpuMillis += 1000 * countBits(held);
  const freeDevices = host.freeDevices | (held & ~excludedDevices);
  return { id, idle, allocated, freeDevices, excludedDevices, sharedMillis };
}

/** The GPUs that count as allocated because of this process, alone or with others. */
export function gpuBitsHeldByProcess(host: Host, own: TrackedProcess | undefined): number {
  return own === undefined || own.held === 0 ? 0 : own.held | (host.heldDevices & own.devices);
}

/**
 * Chooses the devices for a cell in this container, as a bit set: those of its process, else empty
 * ones, else those whose processes have been idle longest. Returns 0 to let `allocateOn` choose.
 */
export function chooseGpus(state: SchedulerState, host: Host, container: number, cell: Execution) {
  const { gpuMillis } = cell.need;
  if (!state.keepsGpus || gpuMillis === 0) return 0;
  const allowed = allowedGpuBits(state, host, cell);
  const own = processInContainer(host, container);
  const { freeDevices } = freeCapacity(host, gpuBitsHeldByProcess(host, own));
  const count = wholeGpuCount(gpuMillis);
  if (
    processHasEnoughGpus(own, gpuMillis) &&
    unavailableProcessGpuBits(host, own, gpuMillis) === 0
  ) {
    const gpus = deviceBitsOf(own.cards, count);
    const isHeld =
      ((own.state === 'parked' ? own.devices : gpus) & host.heldDevices & ~freeDevices) !== 0;
    if (!isHeld && (gpus & ~allowed) === 0) return gpus;
  }
  if (
    gpuMillis < 1000 &&
    allowed === ALL_GPU_BITS &&
    host.sharedMillis.some((used) => used > 0 && used + gpuMillis <= 1000)
  )
    return 0;
  if (countBits(freeDevices) === count) return freeDevices;
  const { effort, turn } = computeEvictionCosts(
    host.spec.gpuMillis / 1000,
    host.processes,
    (proc) => {
      if (proc === own || !hasCudaStarted(proc)) return 'stays';
      return proc.isBusy
        ? undefined
        : evictionMethod(proc, hostParkedProcessesToEnd(state, host, proc) !== undefined);
    },
  );
  const free = deviceIdsInBits(freeDevices & allowed);
  const awaited = state.takesTurns ? gpuBitsAwaitedBySuspended(state, host) : 0;
  const isAwaited = (gpu: number): number => (awaited >>> gpu) & 1;
  const isSmall = (gpu: number): number => Number(isSmallGpu(host, gpu));
  free.sort(
    (a, b) =>
      isSmall(a) - isSmall(b) ||
      isAwaited(a) - isAwaited(b) ||
      effort[a]! - effort[b]! ||
      turn[a]! - turn[b]! ||
      a - b,
  );
  return deviceBitsOf(free, count);
}
