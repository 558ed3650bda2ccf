import type { DeviceExcluded } from '../events.ts';
import { gpuBitsNeededToResume } from '../gpus/gpu-choice.ts';
import { recordProcessEnded } from '../gpus/process-tracking.ts';
import { forgetContainer, stopOtherGangContainers } from '../hosts/containers.ts';
import { handleHostFailed, recordHostLoss } from '../hosts/lifecycle.ts';
import { handlePoolContainerLost } from '../hosts/prewarm-pool.ts';
import { shouldAvoidFailingHost } from '../hosts/start-failures.ts';
import { activeCell } from '../kernels/kernel-and-replica-updates.ts';
import { handleMigrationFailed, migrationOf } from '../kernels/migrations.ts';
import { handleReplicaLost, handleStartFailed } from '../kernels/replica-events.ts';
import type { Container } from '../state/container.ts';
import {
  markFleetDirty,
  markHostDirty,
  markPlacementQueueDirty,
  markPoolDirty,
} from '../state/dirty-marks.ts';
import { hasRunInProgress, hostAllocationsOf, usesContainer } from '../state/execution.ts';
import { type DeviceLease, excludeDevice, type Host, restoreDevice } from '../state/host.ts';
import { holdDevices, releaseExecution, setDeviceMissing } from '../state/resource-ledger.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { abortAndRetryRun } from './begin-and-end-run.ts';
import { recordDelayReason, retryExecution } from './reply-or-retry.ts';

/** Handles the failure of containers, hosts and devices, and of the work that ran on them. */

/** Handles the loss of a host, and of every container that ran on the host. */
export function handleLossOfHost(state: SchedulerState, id: number): void {
  const host = state.hosts[id];
  if (host === undefined || host.state === 'gone') return;
  if (host.state === 'pending') {
    handleHostFailed(state, id);
    return;
  }
  recordHostLoss(state, host);
  for (const placed of [...host.containers]) {
    const container = state.containers.get(placed);
    if (container !== undefined) handleContainerLost(state, container, false);
  }
}

/**
 * Handles the loss of a container. `failed` means that the container never started, in which case
 * its session avoids that host for a while.
 */
export function handleContainerLost(
  state: SchedulerState,
  container: Container,
  failed: boolean,
): void {
  if (container.role === 'pool') {
    handlePoolContainerLost(state, container);
    return;
  }
  const session = state.sessions[container.session]!;
  if (failed) handleStartFailed(state, session, container.host);
  forgetContainer(state, container);
  if (container.role === 'execution') {
    loseExecution(state, session, container);
    markPoolDirty(state, container.host);
    return;
  }
  const migration = migrationOf(session, container.id);
  if (migration === undefined) {
    loseReplica(state, session, container);
    return;
  }
  const execution = handleMigrationFailed(state, session, migration);
  if (execution === null) return;
  releaseExecution(state, execution);
  // The cell has only probed a failing host, and can go on waiting for a healthy one.
  retryExecution(state, execution, !shouldAvoidFailingHost(state.hosts[container.host]!, session));
}

function loseReplica(state: SchedulerState, session: Session, container: Container): void {
  const replica = session.replicas.find((each) => each.container === container.id);
  if (replica === undefined) return;
  handleReplicaLost(state, session, replica);
  const active = activeCell(state, session);
  if (active?.container === container.id && hasRunInProgress(active))
    abortAndRetryRun(state, active);
}

/** Handles the loss of a container that was started for a single execution. */
function loseExecution(state: SchedulerState, session: Session, container: Container): void {
  const execution = activeCell(state, session);
  if (!execution || !usesContainer(execution, container.id)) return;
  if (execution.host !== -1) stopOtherGangContainers(state, execution, container.id);
  if (hasRunInProgress(execution)) {
    abortAndRetryRun(state, execution);
  } else if (execution.state === 'container-wait') {
    releaseExecution(state, execution);
    recordDelayReason(execution, 'restarted');
    retryExecution(state, execution);
  }
}

/** Takes a device out of use, and aborts the work that uses it. */
export function handleDeviceExcluded(
  state: SchedulerState,
  { host: id, device, reason }: DeviceExcluded,
): void {
  const host = state.hosts[id];
  if (host === undefined || host.state === 'pending' || host.state === 'gone') return;
  const bit = 1 << device;
  const devices = host.spec.gpuMillis / 1000;
  if (device < 0 || device >= devices || (host.excludedDevices & bit) !== 0) return;
  if (!state.config.deviceIds) return;
  holdDevices(state, host, host.heldDevices & ~bit);
  // A suspended cell can resume only on its original GPUs, so abort the runs that need this device.
  for (const each of state.executions.slots)
    if (
      each.state === 'suspended' &&
      each.ranOn === id &&
      (gpuBitsNeededToResume(state, each) & bit) !== 0
    )
      abortAndRetryRun(state, each);
  for (const proc of host.processes) {
    if ((proc.devices & bit) === 0) continue;
    recordProcessEnded(proc);
    markHostDirty(state, id);
  }
  // Exclude the device first, so that the leases ended below do not return it to the free set.
  excludeDevice(host, device);
  setDeviceMissing(state, host, device, reason === 'operator');
  state.index.touch(host);
  // With one GPU less, the hosts reserved for a waiting multi-host job may no longer suffice.
  if (state.queue.gangs.length > 0) {
    markPlacementQueueDirty(state);
    markFleetDirty(state);
  }
  for (const placed of [...host.containers]) {
    const container = state.containers.get(placed);
    if (container !== undefined) endUseOf(state, host, container, device);
  }
}

function holdsDevice(lease: DeviceLease, device: number): boolean {
  return (lease.devices & (1 << device)) !== 0 || lease.sharedDevice === device;
}

/**
 * Ends the container's use of the device. If only a cell on a replica leases the device, the run is
 * aborted and the replica stays. A container that holds the device for its lifetime, or was started
 * to use it, is stopped.
 */
function endUseOf(state: SchedulerState, host: Host, container: Container, device: number): void {
  const session = state.sessions[container.session]!;
  const active = activeCell(state, session);
  const parts = !active || active.host === -1 ? [] : hostAllocationsOf(active);
  const isLeased = parts.some((part) => part.host === host.id && holdsDevice(part, device));
  const replica = session.replicas.find((candidate) => candidate.container === container.id);
  const stays = replica !== undefined && !holdsDevice(replica, device);
  if (stays && isLeased && hasRunInProgress(active!) && active!.container === container.id) {
    abortAndRetryRun(state, active!);
  }
  if (stays || (replica === undefined && !isLeased)) return;
  state.effects.push({ kind: 'stop-container', container: container.id, host: host.id });
  handleContainerLost(state, container, false);
}

export function handleDeviceRestored(state: SchedulerState, id: number, device: number): void {
  const host = state.hosts[id];
  if (host === undefined || host.state === 'gone') return;
  if ((host.excludedDevices & (1 << device)) === 0) return;
  restoreDevice(host, device);
  setDeviceMissing(state, host, device, false);
  state.index.touch(host);
  markPlacementQueueDirty(state);
  markHostDirty(state, host.id);
}
