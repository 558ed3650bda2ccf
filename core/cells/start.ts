import { commitPlan } from '../allocation/commit-plan.ts';
import { replanGpusAfterMigration } from '../allocation/plan-whole-gpus.ts';
import { refreshMemoryBookings } from '../allocation/review-shared-gpus.ts';
import { isStuckOnDrainingHost } from '../gpus/gpu-affinity.ts';
import { sharesGpu } from '../gpus/gpu-choice.ts';
import { bookStuckGpus } from '../gpus/stuck-gpus.ts';
import { minimalHostTypesForExecution } from '../hosts/gang-packing.ts';
import { executionsWithReservations } from '../hosts/host-reservations.ts';
import { couldEverFit } from '../hosts/replica-admission.ts';
import {
  hasTooManyFailedStarts,
  kernelWaitStep,
  requestKernelReplicas,
} from '../kernels/kernel-and-replica-updates.ts';
import {
  markCellDirty,
  markKernelDirty,
  markSharedGpusDirty,
  takeDirtyMarks,
} from '../state/dirty-marks.ts';
import { type Execution, enterStep } from '../state/execution.ts';
import type { Host } from '../state/host.ts';
import { releaseExecution } from '../state/resource-ledger.ts';
import { fitsIn } from '../state/resources.ts';
import { canKernelRunCell, type Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import type { WaitClass } from '../state/wait-queue.ts';
import { beginRun } from './begin-and-end-run.ts';
import { askForGangHosts } from './gang-waiting.ts';
import { isWaitClassBlocked } from './is-wait-class-blocked.ts';
import { startNominatedCells } from './preemption.ts';
import {
  dropUselessReservation,
  enqueueForGpus,
  isBehindQueueHead,
  reassignBootingHosts,
  removeFromGpuQueue,
  reserveHostsForOldestCell,
  updateStillWaitingCell,
} from './queue-for-gpus.ts';
import { holdCellForQuota } from './quota.ts';
import { recordHostRefusals } from './record-explanation-facts.ts';
import { type HostChange, mayHelp } from './replanning.ts';
import { recordDelayReason, rejectExecution, retryExecution } from './reply-or-retry.ts';
import { tryStartExecution } from './try-start.ts';

/**
 * Starts the cells that event handlers flagged in `state.marks` and, if GPUs were freed, the queued
 * cells. Both kinds are tried in one queue order, so that neither overtakes the other.
 */
export function startCells(state: SchedulerState): void {
  const { marks } = state;
  const { hosts, cells } = marks;
  for (let at = 0; state.keepsGpus && at < hosts.length; at++) {
    bookStuckGpus(state, state.hosts[hosts[at]!]!);
    if (state.sharesGpus) {
      state.hosts[hosts[at]!]!.freedAt = state.now;
      markSharedGpusDirty(state, hosts[at]!);
      refreshMemoryBookings(state, state.hosts[hosts[at]!]!);
    }
    if (!state.takesTurns) dropUselessReservation(state, state.hosts[hosts[at]!]!);
  }
  if (state.crowds.size > 0) state.crowds.clear();
  if (state.nominees.length > 0) startNominatedCells(state);
  const hasRoom = state.queue.size > 0 && (hosts.length > 0 || marks.moves);
  // Update reservations first, because a reservation that ends frees its host for the queue.
  if (hasRoom && !state.takesTurns) reserveHostsForOldestCell(state, hosts);
  // With backfilling, a change on one host can move the first job's start, and so open other hosts.
  const isLocal = !marks.moves && state.policy.backfills !== true;
  const change =
    hasRoom && isLocal
      ? { hosts: hosts.map((id) => state.hosts[id]!), gpus: marks.freedGpus }
      : null;
  while (hosts.length > 0) hosts.pop();
  marks.freedGpus = 0;
  marks.moves = false;
  if (hasRoom && state.reservations > 0) serveOutOfTurn(state, executionsWithReservations(state));
  if (cells.length === 1) {
    // The usual case: a single cell needs no list or sorting.
    startNext(state, state.executions.slots[cells.pop()!]!, hasRoom, change);
  } else if (cells.length > 1) {
    const executions = takeDirtyMarks(cells).map((slot) => state.executions.slots[slot]!);
    const pending = executions.filter((each) => each.state !== 'done').sort(state.queue.compare);
    for (const execution of pending) startNext(state, execution, hasRoom, change);
  }
  if (hasRoom) serveQueue(state, change, null);
  if (state.draining.length > 0 && state.queue.size > 0)
    serveOutOfTurn(
      state,
      state.queue.select((cell) => needsDrainingHost(state, cell)),
    );
  if (marks.fleet) {
    marks.fleet = false;
    askForGangHosts(state);
    reassignBootingHosts(state);
  }
}

/** Serves these waiting cells, whatever their place in the queue. */
function serveOutOfTurn(state: SchedulerState, cells: readonly Execution[]): void {
  for (const cell of cells)
    if (tryStartExecution(state, cell, null) === 'served') removeFromGpuQueue(state, cell);
}

/**
 * Whether the cell is suspended on a draining host, or its kernel must stay there. The queue
 * considers only hosts that are up, and a drain cannot finish until these cells have.
 */
function needsDrainingHost(state: SchedulerState, cell: Execution): boolean {
  if (cell.state === 'suspended') return state.draining.includes(cell.ranOn);
  const { replicas } = state.sessions[cell.session]!;
  return replicas.some((each) => each.host !== -1 && isStuckOnDrainingHost(state, cell, each));
}

function startNext(
  state: SchedulerState,
  execution: Execution,
  hasRoom: boolean,
  change: HostChange | null,
): void {
  if (hasRoom) serveQueue(state, change, execution);
  examine(state, execution);
}

/** Starts the execution if possible, or else updates what the execution is waiting for. */
function examine(state: SchedulerState, execution: Execution): void {
  const session = state.sessions[execution.session]!;
  const { state: at } = execution;
  if (at === 'container-wait') {
    runWhenReady(state, session, execution);
  } else if (at === 'new' || at === 'kernel-wait' || at === 'gpu-wait' || at === 'quota-wait') {
    if (session.refused !== '') refuseAll(state, session);
    else if (!state.keepsKernels) startOrWait(state, execution);
    else if (kernelServes(state, session, execution)) startOrWait(state, execution);
  }
}

/** Starts the cell if the new container or migrated replica that it waits for is ready. */
function runWhenReady(state: SchedulerState, session: Session, execution: Execution): void {
  const container = state.containers.get(execution.container);
  if (container?.state !== 'ready') return;
  if (execution.parts?.some((part) => state.containers.get(part.container)!.state !== 'ready'))
    return;
  if (state.keepsKernels && !canKernelRunCell(session)) {
    // The kernel became unusable while the cell waited, as by losing its majority of replicas. Give
    // back the GPUs and retry the cell.
    releaseExecution(state, execution);
    retryExecution(state, execution);
    return;
  }
  const plan = sharesGpu(state, execution) ? undefined : replanGpusAfterMigration(state, execution);
  if (plan !== undefined) {
    commitPlan(state, execution, plan);
    beginRun(state, session, execution, execution.replica, container);
  } else {
    // The GPUs that were set aside during the migration are occupied, or the cell will share one.
    releaseExecution(state, execution);
    bookStuckGpus(state, state.hosts[container.host]!);
    if (execution.sharing !== undefined) execution.yielded = 0;
    execution.container = -1;
    execution.state = 'new';
    markCellDirty(state, execution.slot);
  }
}

/** Rejects all cells of a session whose kernel could not be started. */
function refuseAll(state: SchedulerState, session: Session): void {
  const reason = session.refused;
  session.refused = '';
  if (reason === '') return;
  const waiting = [session.active, ...session.queue.splice(0)];
  for (const slot of waiting) {
    const execution = state.executions.slots[slot]!;
    if (execution.state === 'gpu-wait') removeFromGpuQueue(state, execution);
    rejectExecution(state, execution, reason);
  }
}

/** Whether the kernel can run cells now. If not, opens or repairs it and makes the cell wait. */
function kernelServes(state: SchedulerState, session: Session, execution: Execution): boolean {
  if (execution.state === 'new') {
    const { need } = execution;
    if (!couldEverFit(state, session.need, execution) || !couldEverFit(state, need, execution)) {
      rejectExecution(state, execution, 'rejected-too-large');
      return false;
    }
    if (session.kernel === 'idle') {
      requestKernelReplicas(state, session);
    } else if (hasTooManyFailedStarts(state, session)) {
      // A new cell resets the count of failed starts, so that the kernel is tried again.
      session.failedStarts = 0;
      markKernelDirty(state, session.id);
    }
  }
  if (canKernelRunCell(session)) return true;
  if (execution.state === 'gpu-wait') removeFromGpuQueue(state, execution);
  if (session.waitingSince !== -1) {
    state.placementQueue.setOverLimit(session, execution.isOverLimit);
    state.placementQueue.hasSmallCells ||= !fitsIn(session.need, execution.need);
  }
  execution.state = 'kernel-wait';
  execution.immediate = false;
  recordDelayReason(execution, 'kernel-starting');
  enterStep(execution, kernelWaitStep(state, session), state.now);
  return false;
}

function startOrWait(state: SchedulerState, execution: Execution): void {
  const waits = execution.state === 'gpu-wait';
  const { need, hostCount } = execution;
  if (!state.keepsKernels && (hostCount !== undefined || !couldEverFit(state, need, execution))) {
    if (!state.spreads || minimalHostTypesForExecution(state, execution) === undefined) {
      rejectExecution(state, execution, 'rejected-too-large');
      return;
    }
    execution.parts ??= [];
  }
  if (execution.isOverQuota) {
    holdCellForQuota(state, execution);
    return;
  }
  // Record why hosts refuse the cell before calling `tryStartExecution`, which may move a replica.
  if (state.explain !== null) recordHostRefusals(state, execution);
  const isServed =
    !isBehindQueueHead(state, execution) && tryStartExecution(state, execution, null) === 'served';
  if (isServed && waits) removeFromGpuQueue(state, execution);
  else if (!isServed && !waits) enqueueForGpus(state, execution);
  else if (!isServed && state.keepsGpus) updateStillWaitingCell(state, execution);
}

/**
 * Serves the waiting cells that `change` can help, or tries all if it is null. With `before`,
 * only cells ahead of that execution are tried.
 */
function serveQueue(
  state: SchedulerState,
  change: HostChange | null,
  before: Execution | null,
): void {
  if (state.queue.size === 0) return;
  const host = change?.hosts.length === 1 ? change.hosts[0]! : null;
  state.queue.pass(
    (group) => mayServe(state, group, host),
    (execution, group) => {
      if (!state.config.strictOrder && change !== null && !mayHelp(state, change, execution))
        return 'blocked-self';
      const outcome = tryStartExecution(
        state,
        execution,
        state.config.strictOrder ? null : host,
        group,
      );
      if (outcome === 'served') removeFromGpuQueue(state, execution);
      return outcome;
    },
    state.config.strictOrder,
    before,
    (group) => isWaitClassBlocked(state, group, host),
  );
}

function mayServe(state: SchedulerState, group: WaitClass, host: Host | null): boolean {
  const { need, isGang, mayShare } = group;
  const { provisionedGpuMillis, allocatedGpuMillis } = state.totals;
  if (isGang) return need.gpuMillis <= provisionedGpuMillis - allocatedGpuMillis;
  if (mayShare) return true;
  return host === null ? state.index.mayFit(need) : fitsIn(need, host.idle);
}
