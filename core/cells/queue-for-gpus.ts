import { servesPartition } from '../config/config.ts';
import { awaitsOwnGpu, ownGpuWaitMs } from '../gpus/gpu-affinity.ts';
import { sharesGpu } from '../gpus/gpu-choice.ts';
import { countOthersStuckGpus, countOwnStuckGpus } from '../gpus/stuck-gpus.ts';
import {
  endExecutionReservations,
  maxReservedHosts,
  reserveForExecution,
} from '../hosts/host-reservations.ts';
import {
  claimRoomOnBootingHost,
  mayProvision,
  releaseBootingHostClaim,
} from '../hosts/provisioning.ts';
import { couldHoldReplica, holdsReplica } from '../hosts/replica-admission.ts';
import { markFleetDirty } from '../state/dirty-marks.ts';
import { CELL_STEP_INDEX, type Execution, enterStep } from '../state/execution.ts';
import { meetsConstraints } from '../state/gpu-type-matching.ts';
import type { Host } from '../state/host.ts';
import { setNomination } from '../state/preemption-nominations.ts';
import { reservingExecution } from '../state/resource-ledger.ts';
import { fitsIn, maxOf } from '../state/resources.ts';
import { emitFact, type SchedulerState } from '../state/state.ts';
import { cancelRivalHostReservations, reserveHostsForGang } from './gang-waiting.ts';
import { recordDelayReason, rejectExecution } from './reply-or-retry.ts';
import { delayReasonForShortage } from './shortage-reason.ts';

/** The bounded queue of cells that no host can serve now. */

/** Puts an execution in the GPU queue, and requests a new host that could run the execution. */
export function enqueueForGpus(state: SchedulerState, execution: Execution): void {
  if (state.queue.size >= state.config.queueLimit) {
    rejectExecution(state, execution, 'rejected-queue-full');
    return;
  }
  execution.state = 'gpu-wait';
  execution.immediate = false;
  execution.yielded = 0;
  execution.waitingSince = state.now;
  state.queue.add(execution);
  const session = state.sessions[execution.session]!;
  state.contenders?.watch(session);
  const gpuMs = ownGpuWaitMs(state, session, execution);
  recordDelayReason(
    execution,
    gpuMs > 0 ? 'waited-for-own-card' : delayReasonForShortage(state, execution),
  );
  if (gpuMs > 0) {
    execution.awaitedOwnCard = true;
    const at = state.now + gpuMs;
    state.effects.push({ kind: 'set-timer', timer: 'pin', key: execution.session, at });
  }
  if (session.pinned) {
    // Retry the cell after `pinWaitMs`, when another replica may run it unless the kernel is tied.
    const at = state.now + state.config.pinWaitMs;
    state.effects.push({ kind: 'set-timer', timer: 'pin', key: execution.session, at });
  }
  if (execution.parts === undefined) countOnHosts(state, execution);
  else markFleetDirty(state);
  const gpus = execution.need.gpuMillis;
  emitFact(state, 'wait', -1, execution.session, execution.cell, gpus, execution.reason);
}

/**
 * Updates a cell that still cannot start. If the cell may go on waiting for the GPUs that its
 * process already uses, sets a timer for the end of that wait. If that wait is over, looks for a
 * new host.
 */
export function updateStillWaitingCell(state: SchedulerState, execution: Execution): void {
  const at =
    execution.waitingSince + ownGpuWaitMs(state, state.sessions[execution.session]!, execution);
  if (at > state.now) {
    execution.awaitedOwnCard = true;
    state.effects.push({ kind: 'set-timer', timer: 'pin', key: execution.session, at });
  } else if (execution.awaitedOwnCard) countOnHosts(state, execution);
}

/**
 * Tries to assign a waiting cell to a booting host, requesting one if needed. The cell's wait is
 * then reported as provisioning time if the cluster grows for it, or else as queue time.
 */
function countOnHosts(state: SchedulerState, execution: Execution): void {
  if (execution.state === 'suspended') return;
  const session = state.sessions[execution.session]!;
  // A new host is of no use to a cell whose kernel cannot migrate, or that waits for the specific
  // GPUs that its process already uses. Background cells only take GPUs that are idle anyway.
  const staysOnHost =
    (state.keepsKernels && !state.policy.migrates) || awaitsOwnGpu(state, session, execution);
  // The kernel moves to the new host with its cell, and may be larger than the cell.
  if (!staysOnHost && execution.turn?.isBackground !== true)
    claimRoomOnBootingHost(
      state,
      execution,
      state.keepsKernels ? maxOf(session.need, execution.need) : execution.need,
    );
  // A fixed cluster does not scale out. In the live system, its pending hosts are slots that no
  // agent has joined yet.
  const scalesOut = execution.nominated !== -1 && !state.config.fixed;
  if (scalesOut) recordDelayReason(execution, 'scaled-out');
  const step = scalesOut ? CELL_STEP_INDEX.provisioning : CELL_STEP_INDEX.queue;
  if (execution.step !== step && !execution.started) enterStep(execution, step, state.now);
}

/** Removes an execution from the GPU wait queue, and cancels its reservations of hosts. */
export function removeFromGpuQueue(state: SchedulerState, execution: Execution): void {
  state.queue.remove(execution);
  execution.waitingSince = -1;
  execution.firstSince = -1;
  releaseBootingHostClaim(state, execution);
  endExecutionReservations(state, execution);
  if (execution.nomination !== undefined) setNomination(state, execution, undefined);
  // A multi-host job has left the queue, so let the next such job request hosts.
  if (execution.parts !== undefined) markFleetDirty(state);
}

/**
 * With `strictOrder`, whether the head of the queue comes before this execution. A cell may pass on
 * GPUs that its process cannot leave, because the head may wait for that notebook to finish.
 */
export function isBehindQueueHead(state: SchedulerState, execution: Execution): boolean {
  if (!state.config.strictOrder) return false;
  const head = state.queue.first(execution.partition);
  if (head === undefined || state.queue.compare(head, execution) >= 0) return false;
  const held = countOwnStuckGpus(state, state.sessions[execution.session]!);
  return held === 0 || 1000 * held < execution.need.gpuMillis;
}

/** Prevents starvation: after a long wait, reserves hosts for each partition's oldest execution. */
export function reserveHostsForOldestCell(state: SchedulerState, hosts: readonly number[]): void {
  if (state.config.starvationMs === 0) return;
  for (const oldest of state.queue.oldestOfPartitions()) {
    const { partition } = oldest;
    const isOwn = (id: number) =>
      servesPartition(state.hostTypes[state.hosts[id]!.type]!, partition);
    if (partition === undefined || hosts.some(isOwn)) reserveHostsFor(state, oldest, hosts);
  }
}

function reserveHostsFor(state: SchedulerState, oldest: Execution, hosts: readonly number[]): void {
  // Holding back other cells would not free the memory that a shared cell waits for.
  if (sharesGpu(state, oldest)) return;
  if (state.queue.gangs.length > 0) cancelRivalHostReservations(state, oldest);
  if (oldest.parts !== undefined) {
    reserveHostsForGang(state, oldest);
    return;
  }
  const max = maxReservedHosts(state, oldest);
  for (const id of hosts) {
    const host = state.hosts[id]!;
    if (oldest.reserved.length >= max) return;
    if (host.state !== 'up' || host.reservedFor !== -1 || !couldSuit(state, host, oldest)) continue;
    reserveForExecution(state, host, oldest);
    emitFact(state, 'keep', id, oldest.session, oldest.cell, oldest.need.gpuMillis, '');
  }
}

/**
 * Cancels the host's reservation for a waiting cell if the host can no longer serve that cell,
 * because processes that can be neither parked nor restarted occupy its GPUs.
 */
export function dropUselessReservation(state: SchedulerState, host: Host): void {
  if (host.reservedFor === -1 || host.heldDevices === 0) return;
  const execution = reservingExecution(state, host);
  if (!couldSuit(state, host, execution)) endExecutionReservations(state, execution);
}

/** Whether the host could serve the execution once enough of it is idle. */
function couldSuit(state: SchedulerState, host: Host, execution: Execution): boolean {
  if (!fitsIn(execution.need, host.spec)) return false;
  if (!meetsConstraints(state, host, execution)) return false;
  if (!state.keepsKernels) return true;
  const session = state.sessions[execution.session]!;
  const stuck = countOthersStuckGpus(host, session.id);
  if (stuck > 0) {
    const own = host.processes.find((proc) => proc.session === session.id);
    const isShutOut =
      own?.canRestart === false && own.state === 'parked' && (own.devices & host.heldDevices) !== 0;
    if (isShutOut || execution.need.gpuMillis > host.spec.gpuMillis - 1000 * stuck) return false;
  }
  if (holdsReplica(session, host.id)) return true;
  return state.policy.migrates && couldHoldReplica(state, host, session);
}

/** Assigns a starting host to each waiting execution that has none yet, in queue order. */
export function reassignBootingHosts(state: SchedulerState): void {
  if (state.queue.size === 0 || state.config.scaling === 'none') return;
  if (state.pending.length === 0 && !mayProvision(state)) return;
  for (const execution of state.queue.inOrder()) {
    if (execution.nominated === -1 && execution.parts === undefined) countOnHosts(state, execution);
  }
}
