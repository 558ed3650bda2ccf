import { NbosError } from '../errors.ts';
import type { ExecutionAdopted, ReplicaAdopted, SessionAdopted } from '../events.ts';
import { newTrackedProcess } from '../gpus/process-tracking.ts';
import { addContainerToHost, stopContainer } from '../hosts/containers.ts';
import { armIdleTimeout } from '../kernels/idle-timeout.ts';
import {
  assignReplicaToHost,
  markActiveCellDirty,
  newMissingReplicaSlots,
  removeFromPlacementQueue,
  removeReplicaFromHost,
  requestKernelReplicas,
} from '../kernels/kernel-and-replica-updates.ts';
import { newContainer } from '../state/container.ts';
import { markHostDirty, markKernelDirty } from '../state/dirty-marks.ts';
import { allocateExecution, CELL_STEP_INDEX, type Execution } from '../state/execution.ts';
import { deviceIdsInBits, processInContainer } from '../state/gpu.ts';
import { devicesAreFree, devicesCanHold, type Host, isGpuOpenForSharing } from '../state/host.ts';
import { allocate, allocateShared, holdDevices } from '../state/resource-ledger.ts';
import { fitsIn, ZERO_RESOURCES } from '../state/resources.ts';
import { isInService } from '../state/room-for-running-work.ts';
import { newSession, type Session } from '../state/session.ts';
import { addSession, type SchedulerState } from '../state/state.ts';
import { newFairShareState } from '../state/user-fair-share.ts';
import { beginRun } from './begin-and-end-run.ts';
import { queueSuspendedCell, releaseSuspendedGpus } from './suspension.ts';

/**
 * Takes over the kernels and running cells of a previous scheduler, as after a gateway restart.
 * They are recorded as if this scheduler had placed and started them.
 */

/**
 * Time that a restarted scheduler gets to take over all cells of one host. A suspended cell that
 * was taken over does not resume before this time has passed.
 */
const ADOPTION_MS = 1_000;

/** Takes over an existing kernel and its replicas from a previous scheduler. */
export function adoptSession(state: SchedulerState, event: SessionAdopted): void {
  const { session: id, need, gpuType, replicas } = event;
  const count = event.replicaCount ?? (state.policy.replicated ? state.config.replicas : 1);
  requireThat(state.sessions[id] === undefined, `session ${id} is adopted, but known`);
  requireThat(state.keepsKernels, 'this policy keeps no kernels to adopt');
  requireThat(replicas.length <= count, `session ${id} has more replicas than ${count}`);
  for (const { host, container } of replicas) {
    requireThat(isInService(state.hosts[host]), `session ${id} is on host ${host}, not up`);
    requireThat(!state.containers.has(container), `container ${container} is adopted, but known`);
  }
  const session = newSession(id, need, gpuType, event.at, count);
  session.user = event.user ?? -1;
  addSession(state, session);
  session.kernel = 'placed';
  session.executed = event.executed;
  session.replicas = newMissingReplicaSlots(count);
  replicas.forEach((known, index) => {
    adoptReplica(state, session, known, index);
  });
  session.lastReplica = event.lastReplica;
  session.lastContainer = session.replicas[event.lastReplica]?.container ?? -1;
  if (replicas.length < count) markKernelDirty(state, id);
  armIdleTimeout(state, session);
}

/** Takes back a replica whose host was lost and has returned. */
export function adoptReturnedReplica(state: SchedulerState, event: ReplicaAdopted): void {
  const { session: id, replica: index, host, container } = event;
  const session = state.sessions[id]!;
  requireThat(session?.state === 'open', `a replica of session ${id} is adopted, without it`);
  requireThat(isInService(state.hosts[host]), `session ${id} is on host ${host}, not up`);
  requireThat(!state.containers.has(container), `container ${container} is adopted, but known`);
  if (session.kernel === 'idle') requestKernelReplicas(state, session);
  const replica = session.replicas[index]!;
  const replacement = state.containers.get(replica.container);
  if (replacement !== undefined) {
    removeReplicaFromHost(state, session, replica);
    stopContainer(state, replacement);
  }
  removeFromPlacementQueue(state, session);
  adoptReplica(state, session, event, index);
  session.isAway = false;
  session.checkpointed = false;
  if (event.isExecutor) {
    session.lastReplica = index;
    session.lastContainer = container;
  }
  markKernelDirty(state, id);
  markActiveCellDirty(state, session);
}

function adoptReplica(
  state: SchedulerState,
  session: Session,
  known: SessionAdopted['replicas'][number],
  index: number,
): void {
  const host = state.hosts[known.host]!;
  const container = newContainer(known.container, known.host, 'replica');
  container.session = session.id;
  container.replica = index;
  container.lastSession = session.id;
  container.state = known.state === 'ready' ? 'ready' : 'starting';
  state.containers.set(container.id, container);
  state.nextContainer = Math.max(state.nextContainer, container.id + 1);
  const replica = session.replicas[index]!;
  assignReplicaToHost(state, session, replica, host);
  replica.container = container.id;
  replica.state = known.state;
  addContainerToHost(state, host, container);
}

/**
 * Takes over a running or suspended cell from a previous scheduler, without restarting the cell.
 */
export function adoptExecution(state: SchedulerState, event: ExecutionAdopted): void {
  const session = state.sessions[event.session];
  const ownsKernel = state.keepsKernels;
  const place = ownsKernel ? session?.replicas[event.replica] : event;
  const { container = -1, host: at = -1 } = place ?? {};
  const isThere = session !== undefined && session.state === 'open' && container !== -1;
  requireThat(isThere, `a cell of session ${event.session} is adopted, without it`);
  const isNew = !state.containers.has(container);
  requireThat(isNew !== ownsKernel, `container ${container} is adopted with a cell, but known`);
  const host = state.hosts[at];
  requireThat(session!.active === -1 && isInService(host), 'a cell is adopted on a busy kernel');
  const need = state.policy.dynamicRequests ? event.need : session!.need;
  const allocates = !state.reserves;
  if (allocates && host!.heldDevices !== 0) {
    // The adopted cell is already running, so its allocation must succeed: release the GPUs that
    // are booked for processes without a lease. `bookStuckGpus` books them again later.
    holdDevices(state, host!, 0);
    markHostDirty(state, host!.id);
  }
  const isSuspended = event.isSuspended === true;
  requireThat(!isSuspended || (allocates && ownsKernel), 'this policy cannot resume a cell');
  const mayShare = state.sharesGpus && event.isShared === true;
  const sharedGpu = mayShare ? deviceIdsInBits(event.devices)[0] : undefined;
  if (sharedGpu !== undefined && !isSuspended) {
    requireThat(
      isGpuOpenForSharing(host!, sharedGpu),
      `host ${host!.id}: an adopted cell's device is taken`,
    );
  } else if (allocates && !isSuspended) {
    const has = !state.config.deviceIds || devicesAreFree(host!, need.gpuMillis, event.devices);
    requireThat(has, `host ${host!.id}: an adopted cell's device is taken`);
    const fits =
      fitsIn(need, host!.idle) &&
      (!state.config.deviceIds || devicesCanHold(host!, need.gpuMillis));
    requireThat(fits, `host ${host!.id} cannot hold the adopted cell ${event.cell}`);
  }
  const execution = allocateExecution(state.executions);
  execution.session = event.session;
  execution.cell = event.cell;
  execution.need = need;
  execution.gpuType = session!.gpuType;
  execution.submittedAt = event.submittedAt;
  execution.expectedMs = -1;
  if (mayShare) execution.sharing = { repeat: undefined, sweep: event.sweep };
  execution.attempt = event.attempt;
  // How the cell spent its time under the previous scheduler is unknown, so report all of that time
  // as the step `gateway`.
  execution.steps[CELL_STEP_INDEX.gateway] = event.at - event.submittedAt;
  execution.step = CELL_STEP_INDEX.queue;
  execution.stepSince = event.at;
  session!.active = execution.slot;
  state.changedSessions?.add(session!);
  state.contenders?.add(session!, execution);
  if (state.takesTurns || isSuspended)
    execution.turn = newFairShareState(event.background === true, event.isJob);
  if (isSuspended) {
    adoptSuspended(state, execution, event, container);
    return;
  }
  if (sharedGpu !== undefined) {
    const proc =
      processInContainer(host!, container) ?? newTrackedProcess(container, event.session);
    const claim = state.memory.claimOf(state, execution, host!, sharedGpu, proc);
    allocateShared(state, execution, host!, sharedGpu, claim);
  } else if (allocates) allocate(state, execution, host!, event.devices);
  else execution.host = host!.id;
  if (!ownsKernel) adoptContainer(state, container, host!, execution);
  beginRun(state, session!, execution, event.replica, state.containers.get(container)!);
}

/**
 * Takes over a cell that a previous scheduler had suspended, by recording a run and suspending that
 * run at once. The run's `execute` effect has no GPUs.
 */
function adoptSuspended(
  state: SchedulerState,
  execution: Execution,
  event: ExecutionAdopted,
  id: number,
) {
  const container = state.containers.get(id)!;
  const { need } = execution;
  const host = state.hosts[container.host]!;
  execution.need = ZERO_RESOURCES;
  allocate(state, execution, host);
  beginRun(state, state.sessions[event.session]!, execution, event.replica, container);
  releaseSuspendedGpus(state, execution);
  execution.need = need;
  queueSuspendedCell(state, execution, event.devices, 'suspended');
  // Keep this cell suspended for now: a restarted scheduler may not yet know of another cell that
  // is running on the same GPUs.
  const at = state.now + ADOPTION_MS;
  execution.turn!.refusedUntil = at;
  state.effects.push({ kind: 'set-timer', timer: 'resume', key: host.id, at });
}

/**
 * Registers the container of a cell that is taken over from a previous scheduler. Used only under
 * policies that give each cell its own container.
 */
function adoptContainer(state: SchedulerState, id: number, host: Host, execution: Execution): void {
  const container = newContainer(id, host.id, 'execution');
  container.session = execution.session;
  container.execution = execution.slot;
  container.state = 'ready';
  state.containers.set(id, container);
  state.nextContainer = Math.max(state.nextContainer, id + 1);
  addContainerToHost(state, host, container);
}

function requireThat(condition: boolean, what: string): void {
  if (!condition) throw new NbosError('event-invalid', what);
}
