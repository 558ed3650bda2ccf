import type { Execution } from '../state/execution.ts';
import { hasCudaStarted, isOnGpu, processInContainer, type TrackedProcess } from '../state/gpu.ts';
import { allowedGpuBits, hasAllowedGpus } from '../state/gpu-type-matching.ts';
import { countBits, type Host, leasedDeviceBits } from '../state/host.ts';
import { mayRunInDrain } from '../state/replica-pinning.ts';
import { canAllocate } from '../state/resource-ledger.ts';
import { fitsIn } from '../state/resources.ts';
import type { KernelReplicaSlot, Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  canRestoreToOtherGpus,
  processHasEnoughGpus,
  sharesGpu,
  unavailableProcessGpuBits,
  wholeGpuCount,
} from './gpu-choice.ts';
import { tensorAndCacheMbOf } from './process-tracking.ts';
import {
  loadEstimateMs,
  parkAndRestoreMs,
  saveEstimateMs,
  untilSavedMs,
} from './save-and-move-estimates.ts';

/**
 * A CUDA process is bound to its GPUs. These functions decide whether a cell can have its process's
 * GPUs, and how long it waits for them.
 */

/** Whether the replica's host has room for the cell, counting the GPUs held for the replica. */
export function replicaHostHasRoom(
  state: SchedulerState,
  replica: KernelReplicaSlot,
  execution: Execution,
  host = state.hosts[replica.host]!,
): boolean {
  const { need } = execution;
  const isOpen = host.state === 'up' || isStuckOnDrainingHost(state, execution, replica);
  const proc = host.heldDevices === 0 ? undefined : processInContainer(host, replica.container);
  if (!hasAllowedGpus(state, host, execution, host.freeDevices | (proc?.held ?? 0))) return false;
  if (proc === undefined || proc.held === 0)
    return canAllocate(state, host, need, execution, isOpen);
  const lacking = Math.max(0, wholeGpuCount(need.gpuMillis) - countBits(proc.held));
  const rest = { ...need, gpuMillis: 1000 * lacking };
  if (lacking > 0) return canAllocate(state, host, rest, execution, isOpen);
  // Ignore reservations: the cell that reserved the host may be waiting for this kernel to finish.
  return fitsIn(rest, host.idle) && isOpen && !host.isSuspect;
}

/**
 * Whether the replica is on a draining host and holds variables that cannot move. Such a replica
 * may still run cells, so that its user can save those variables. So may one that the drain awaits.
 */
export function isStuckOnDrainingHost(
  state: SchedulerState,
  execution: Execution,
  replica: KernelReplicaSlot,
): boolean {
  const session = state.sessions[execution.session]!;
  const isDraining = state.hosts[replica.host]!.state === 'draining';
  return isDraining && mayRunInDrain(state, session, replica);
}

/**
 * Fast path for most cells: returns the process that ran the kernel's previous cell, if the new
 * cell can have exactly the same GPUs. The full search for a replica and GPUs would give the same
 * result.
 */
export function lastProcessIfReusable(
  state: SchedulerState,
  session: Session,
  execution: Execution,
) {
  const { lastReplica, replicas, migrations } = session;
  if (!state.keepsGpus || lastReplica === -1 || state.policy.executor !== undefined) return;
  const replica = replicas[lastReplica]!;
  if (replica.state !== 'ready' || migrations.length > 0) return;
  if (execution.moves || execution.yielded !== 0) return;
  const host = state.hosts[replica.host]!;
  const proc = processInContainer(host, replica.container);
  const { need } = execution;
  if (proc === undefined || need.gpuMillis === 0) return;
  const isFree =
    (host.freeDevices & allowedGpuBits(state, host, execution) & proc.devices) === proc.devices;
  const fits = isFree && proc.cards.length * 1000 === need.gpuMillis;
  return fits && canAllocate(state, host, need, execution) ? proc : undefined;
}

/**
 * Returns the replica's process if GPUs that the process is bound to, and needs for a cell of this
 * size, are in use by others. Otherwise returns undefined.
 */
export function processBlockedFromItsGpus(
  state: SchedulerState,
  replica: KernelReplicaSlot,
  gpuMillis: number,
  host = state.hosts[replica.host]!,
) {
  const proc = processInContainer(host, replica.container);
  if (
    !processHasEnoughGpus(proc, gpuMillis) ||
    !hasCudaStarted(proc) ||
    canRestoreToOtherGpus(state, proc, gpuMillis)
  )
    return;
  const taken =
    unavailableProcessGpuBits(host, proc, gpuMillis) |
    (proc.held === 0 ? host.heldDevices & proc.devices : 0);
  return taken === 0 ? undefined : proc;
}

/** About how long a cell would take to start on this replica, for a policy that chooses one. */
export function startEstimateMs(
  state: SchedulerState,
  session: Session,
  index: number,
  gpuMillis: number,
) {
  if (!state.keepsGpus || gpuMillis === 0) return 0;
  const { config } = state;
  const replica = session.replicas[index]!;
  const host = state.hosts[replica.host]!;
  const own = processInContainer(host, replica.container);
  const lastHost = state.hosts[session.replicas[session.lastReplica]?.host ?? -1];
  const last = lastHost && processInContainer(lastHost, session.lastContainer);
  const isBound = own !== undefined && hasCudaStarted(own);
  const isHome =
    isBound &&
    processHasEnoughGpus(own, gpuMillis) &&
    !processBlockedFromItsGpus(state, replica, gpuMillis);
  let ms =
    isHome && own === last ? 0 : loadEstimateMs(state, last ? tensorAndCacheMbOf(state, last) : 0);
  if (last && !(isHome && own === last)) ms += untilSavedMs(state, last, state.now);
  if (isBound && !isHome) ms += config.processEndMs + config.rebuildMs;
  if (isHome && own.state === 'parked')
    ms += config.unparkMs + tensorAndCacheMbOf(state, own) / config.unparkGbPerS;
  let kept = 0;
  let parkMs = 0;
  for (const other of host.processes) {
    const wanted = other.devices & (isHome ? own.devices : host.freeDevices);
    if (other === own || !isOnGpu(other) || wanted === 0) continue;
    kept |= wanted;
    parkMs = Math.max(parkMs, config.parkMs + tensorAndCacheMbOf(state, other) / config.parkGbPerS);
  }
  const hasEmpty = !isHome && countBits(host.freeDevices & ~kept) >= wholeGpuCount(gpuMillis);
  return Math.round(ms + (hasEmpty ? 0 : parkMs));
}

/**
 * Estimates the time saved by running the cell in the process that ran the previous cell, compared
 * with restarting that process on other GPUs or loading the kernel's state into another replica.
 */
function savedMs(
  state: SchedulerState,
  session: Session,
  execution: Execution,
  proc: TrackedProcess,
) {
  const { config } = state;
  const usedMb = tensorAndCacheMbOf(state, proc);
  const loadMs = loadEstimateMs(state, usedMb);
  const hasStandby = session.replicas.some(
    (replica) =>
      replica.container !== proc.container &&
      replica.state === 'ready' &&
      replicaHostHasRoom(state, replica, execution) &&
      processBlockedFromItsGpus(state, replica, execution.need.gpuMillis) === undefined,
  );
  if (!hasStandby) return Math.round(config.rebuildMs + loadMs);
  return Math.max(0, Math.round(loadMs - config.unparkMs - usedMb / config.unparkGbPerS));
}

/**
 * How long the cell may wait for the GPUs on which its kernel ran the previous cell; 0 for no wait.
 */
export function ownGpuWaitMs(
  state: SchedulerState,
  session: Session,
  execution: Execution,
): number {
  const replica = session.replicas[session.lastReplica];
  if (!state.keepsGpus || replica?.state !== 'ready' || sharesGpu(state, execution)) return 0;
  const proc = processBlockedFromItsGpus(state, replica, execution.need.gpuMillis);
  const host = state.hosts[replica.host]!;
  if (proc === undefined || host.state !== 'up' || host.isSuspect) return 0;
  if (!hasAllowedGpus(state, host, execution, proc.devices)) return 0;
  if ((execution.yielded & (1 << session.lastReplica)) !== 0) return 0;
  const { config } = state;
  if (!proc.canRestart) return config.pinnedCardWaitMs;
  if (execution.moves) return 0;
  const since = execution.waitingSince === -1 ? state.now : execution.waitingSince;
  // No other process can run the cell before the state is saved, so waiting that long is free.
  const isEstimated = config.ownCardWaitMs === -1;
  const freeMs = isEstimated ? untilSavedMs(state, proc, since) : 0;
  const maxMs = isEstimated
    ? freeMs + savedMs(state, session, execution, proc)
    : config.ownCardWaitMs;
  const usualMs = isTakenForLong(state, host, proc, since - maxMs) ? freeMs : maxMs;
  // Wait to preempt the cell on this process's GPUs only if no host has room. A suspended cell
  // cannot move to idle GPUs, whereas this cell can.
  const claimsOwn = state.takesTurns && !state.index.mayFit(execution.need);
  return claimsOwn ? Math.max(usualMs, longSaveMs(state, execution, proc)) : usualMs;
}

/**
 * The time until the kernel's state from its previous cell is saved; no other process could run the
 * new cell earlier. Returns 0 unless that is over three times the estimated time to get the
 * kernel's own GPUs back by suspending another cell.
 */
function longSaveMs(state: SchedulerState, { idleMs }: Execution, proc: TrackedProcess): number {
  const leftMs = Math.round(saveEstimateMs(state, proc) - Math.max(0, idleMs));
  return leftMs > 3 * parkAndRestoreMs(state, proc) ? leftMs : 0;
}

/**
 * Whether the process's GPUs are unlikely to be free soon: a stuck process holds them, or a cell
 * that began before `since`. The longer a cell has run, the longer it is expected to go on.
 */
function isTakenForLong(
  state: SchedulerState,
  host: Host,
  own: TrackedProcess,
  since: number,
): boolean {
  for (const other of host.processes) {
    if (other === own || (other.devices & own.devices) === 0) continue;
    if (!other.isBusy && other.held !== 0) return true;
    const running = other.isBusy && state.executions.slots[state.sessions[other.session]!.active];
    if (!running || ((leasedDeviceBits(running) | other.held) & own.devices) === 0) continue;
    if (running.executedAt < since) return true;
  }
  return false;
}

/** Whether the cell should still wait for the GPUs on which its kernel ran the previous cell. */
export function awaitsOwnGpu(
  state: SchedulerState,
  session: Session,
  execution: Execution,
): boolean {
  const waitedMs = execution.waitingSince === -1 ? 0 : state.now - execution.waitingSince;
  return waitedMs < ownGpuWaitMs(state, session, execution);
}
