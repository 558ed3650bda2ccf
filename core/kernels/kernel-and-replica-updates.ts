import { stopContainer } from '../hosts/containers.ts';
import { endSessionReservations } from '../hosts/host-reservations.ts';
import { releaseBootingHostClaim } from '../hosts/provisioning.ts';
import { mayExceedSubscription } from '../hosts/subscription-ratio.ts';
import {
  markCellDirty,
  markHostDirty,
  markKernelDirty,
  markPlacementQueueDirty,
} from '../state/dirty-marks.ts';
import { CELL_STEP_INDEX, type Execution, hasRunInProgress } from '../state/execution.ts';
import type { Host } from '../state/host.ts';
import {
  addSubscription,
  removeSubscription,
  reserveSessionResources,
  unreserveSessionResources,
} from '../state/resource-ledger.ts';
import { countVotingReplicas, type KernelReplicaSlot, type Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { fairShareUserOf } from '../state/user-fair-share.ts';

/** Opens and stops kernels, and records their replicas' subscriptions on hosts. */

/** Gives a session's kernel its replicas, as soon as there are hosts for them. */
export function requestKernelReplicas(state: SchedulerState, session: Session): void {
  session.kernel = 'placed';
  session.replicas = newMissingReplicaSlots(session.replicaCount);
  markKernelDirty(state, session.id);
}

export function newMissingReplicaSlots(count: number): KernelReplicaSlot[] {
  return Array.from({ length: count }, () => ({
    container: -1,
    host: -1,
    state: 'missing' as const,
    devices: 0,
    sharedDevice: -1,
  }));
}

/**
 * Assigns a replica to a host, and adds the session's resource request to the host's total. Also
 * allocates the resources, if the policy reserves them for the whole session.
 */
export function assignReplicaToHost(
  state: SchedulerState,
  session: Session,
  replica: KernelReplicaSlot,
  host: Host,
): void {
  replica.host = host.id;
  replica.state = 'starting';
  addSubscription(state, host, session.need);
  if (state.reserves) reserveSessionResources(state, session, replica, host);
  if (state.policy.replicated) state.totals.standbyReplicas++;
}

/**
 * Gives back a replica's subscription and reserved GPUs, and sets the replica to `missing`. Unlike
 * `removeReplicaFromHost`, does not make waiting work retry.
 */
export function unassignReplica(
  state: SchedulerState,
  session: Session,
  replica: KernelReplicaSlot,
): void {
  const host = state.hosts[replica.host]!;
  if (state.reserves) unreserveSessionResources(state, session, replica, host);
  removeSubscription(state, host, session.need);
  if (state.policy.replicated) state.totals.standbyReplicas--;
  replica.host = -1;
  replica.container = -1;
  replica.state = 'missing';
}

/** Removes a replica from its host, and lets waiting work try the freed capacity. */
export function removeReplicaFromHost(
  state: SchedulerState,
  session: Session,
  replica: KernelReplicaSlot,
): void {
  const { host } = replica;
  unassignReplica(state, session, replica);
  markPlacementQueueDirty(state);
  markHostDirty(state, host);
}

/** The kernel's current cell, running or waiting, if any. */
export function activeCell(state: SchedulerState, session: Session): Execution | undefined {
  return session.active === -1 ? undefined : state.executions.slots[session.active];
}

/**
 * Makes `settle` examine the kernel's current cell, after a change that the cell may be waiting
 * for.
 */
export function markActiveCellDirty(state: SchedulerState, session: Session): void {
  if (session.active !== -1) markCellDirty(state, session.active);
}

/** Whether a cell runs or its reply is on its way. */
export function hasRunningCell(state: SchedulerState, session: Session): boolean {
  const active = activeCell(state, session);
  return active !== undefined && (hasRunInProgress(active) || active.state === 'replying');
}

/** Whether the kernel's containers have failed to start too often for an automatic retry. */
export function hasTooManyFailedStarts(state: SchedulerState, session: Session): boolean {
  return session.failedStarts >= state.config.maxAttempts;
}

/**
 * Reports split a cell's delay into phases, such as `queue` and `provisioning`. Returns the index
 * in `CELL_STEPS` of the phase that gets the time which the cell waits for its kernel to start.
 */
export function kernelWaitStep(state: SchedulerState, session: Session): number {
  if (session.waitingSince !== -1) {
    const hostsCome = session.nominated !== -1 || state.pending.length > 0;
    return hostsCome ? CELL_STEP_INDEX.provisioning : CELL_STEP_INDEX.queue;
  }
  let there = 0;
  for (const { state: at } of session.replicas) if (at === 'ready' || at === 'joining') there++;
  return there * 2 > session.replicas.length
    ? CELL_STEP_INDEX.state_read
    : CELL_STEP_INDEX.container_start;
}

/** Puts the kernel in the placement queue, where its missing replicas wait for hosts. */
export function enqueueForPlacement(state: SchedulerState, session: Session): void {
  const { id, need, gpuType, partition } = session;
  const isNew = countVotingReplicas(session) === 0 && !(state.site && session.executed > 0);
  const { gpuMillis, cpuMillis, memoryMb, vramMb } = need;
  session.waitingSince = state.now;
  const count = state.site === undefined ? '' : `,${session.replicaCount}`;
  const where = partition === undefined ? '' : `,${partition}`;
  session.waitingAs = isNew
    ? `${gpuMillis},${cpuMillis},${memoryMb},${vramMb},${gpuType}${count}${where}`
    : `kernel ${id}`;
  state.placementQueue.add(session, mayExceedSubscription(state, session));
  markActiveCellDirty(state, session);
}

/** Takes the kernel out of the placement queue. */
export function removeFromPlacementQueue(state: SchedulerState, session: Session): void {
  if (session.waitingSince === -1) return;
  state.placementQueue.remove(session);
  session.waitingSince = -1;
  session.firstSince = -1;
  releaseBootingHostClaim(state, session);
  endSessionReservations(state, session);
}

/** Stops all containers of the session's kernel, and releases their resources on the hosts. */
export function stopKernel(state: SchedulerState, session: Session): void {
  if (session.kernel === 'idle') return;
  for (const migration of session.migrations.splice(0)) {
    removeSubscription(state, state.hosts[migration.host]!, session.need);
    markPlacementQueueDirty(state);
    const container = state.containers.get(migration.container);
    if (container !== undefined) stopContainer(state, container);
  }
  for (const replica of session.replicas) {
    if (replica.state === 'missing') continue;
    const container = state.containers.get(replica.container);
    removeReplicaFromHost(state, session, replica);
    if (container !== undefined) stopContainer(state, container);
  }
  removeFromPlacementQueue(state, session);
  session.replicas = [];
  session.kernel = 'idle';
  session.deviceLoaded = false;
  session.lastReplica = -1;
}

/** Closes a session that has no running or waiting cells left. */
export function closeSession(state: SchedulerState, session: Session): void {
  stopKernel(state, session);
  session.state = 'closed';
  state.changedSessions?.add(session);
  if (session.user === -1) state.shares.delete(fairShareUserOf(session));
  state.totals.sessionsOpen--;
  state.totals.demandedGpuMillis -= session.need.gpuMillis;
  if (state.totals.sessionsOpen > 0) return;
  // The last session has closed, so reset the subscription limit and the load samples behind it.
  // Scaling rounds may stop now, and old samples say nothing about later sessions.
  state.scaling.samples.length = 0;
  state.scaling.limit = state.config.maxSubscriptionRatio;
}
