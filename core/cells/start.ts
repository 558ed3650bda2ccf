import { candidatesOfCell } from '../allocation/candidates.ts';
import { commit } from '../allocation/commit.ts';
import { planAfterMigration } from '../allocation/whole-gpus.ts';
import { sharesGpu } from '../gpus/choice.ts';
import { holdGpus } from '../gpus/stuck.ts';
import { couldEverFit } from '../hosts/admission.ts';
import { reserversOf } from '../hosts/reservations.ts';
import { fewestHostsOf } from '../hosts/spread.ts';
import { isFailing, openKernel, waitStep } from '../kernels/kernel.ts';
import { rebookCells } from '../sharing/review.ts';
import { type Execution, enterStep, isDeferred } from '../state/execution.ts';
import type { Host } from '../state/host.ts';
import { release } from '../state/ledger.ts';
import { markCell, markKernel, markSharedGpus, takeMarks } from '../state/marks.ts';
import { mustStay } from '../state/must-stay.ts';
import { fitsIn } from '../state/resources.ts';
import { isUsable, type Session } from '../state/session.ts';
import type { State } from '../state/state.ts';
import type { WaitClass } from '../state/wait-queue.ts';
import { noteReason, reject, retry } from './answer.ts';
import { isClosedToClass } from './closed-classes.ts';
import { explainRefusals } from './explain.ts';
import { askForGangHosts } from './gang-waiting.ts';
import { startNominees } from './preemption.ts';
import { awaitQuota } from './quota.ts';
import { stillWaits } from './retries.ts';
import { beginRun } from './run.ts';
import { serve } from './serve.ts';
import {
  countOnHostsAgain,
  dropUselessReservation,
  keepWaiting,
  mustQueue,
  reserveForOldest,
  startWaiting,
  stopWaiting,
} from './waiting.ts';

/**
 * Starts the cells that event handlers flagged in `state.marks` and, if GPUs were freed, the queued
 * cells. Both kinds are tried in one queue order, so that neither overtakes the other.
 */
export function startCells(state: State): void {
  const { marks } = state;
  const { hosts, cells } = marks;
  for (let at = 0; state.keepsGpus && at < hosts.length; at++) {
    holdGpus(state, state.hosts[hosts[at]!]!);
    if (state.sharesGpus) {
      markSharedGpus(state, hosts[at]!);
      rebookCells(state, state.hosts[hosts[at]!]!);
    }
    if (!state.takesTurns) dropUselessReservation(state, state.hosts[hosts[at]!]!);
  }
  if (state.crowds.size > 0) state.crowds.clear();
  if (state.nominees.length > 0) startNominees(state);
  const hasRoom = state.queue.size > 0 && (hosts.length > 0 || marks.moves);
  // Update reservations first, because a reservation that ends frees its host for the queue.
  if (hasRoom && !state.takesTurns) reserveForOldest(state, hosts);
  // With backfilling, a change on one host can move the first job's start, and so open other hosts.
  const isLocal = hosts.length === 1 && !marks.moves && state.policy.backfills !== true;
  const only = isLocal ? state.hosts[hosts[0]!]! : null;
  const freed = marks.freedGpus;
  while (hosts.length > 0) hosts.pop();
  marks.freedGpus = 0;
  marks.moves = false;
  if (hasRoom && state.reservations > 0) serveOutOfTurn(state, reserversOf(state));
  if (cells.length === 1) {
    // The usual case: a single cell needs no list or sorting.
    startNext(state, state.executions.slots[cells.pop()!]!, hasRoom, only, freed);
  } else if (cells.length > 1) {
    const executions = takeMarks(cells).map((slot) => state.executions.slots[slot]!);
    const pending = executions.filter((each) => each.state !== 'done').sort(state.queue.compare);
    for (const execution of pending) startNext(state, execution, hasRoom, only, freed);
  }
  if (hasRoom) serveQueue(state, only, freed, null);
  if (state.draining.length > 0 && state.queue.size > 0)
    serveOutOfTurn(
      state,
      state.queue.select((cell) => needsDrainingHost(state, cell)),
    );
  if (marks.fleet) {
    marks.fleet = false;
    askForGangHosts(state);
    countOnHostsAgain(state);
  }
}

/** Serves these waiting cells, whatever their place in the queue. */
function serveOutOfTurn(state: State, cells: readonly Execution[]): void {
  for (const cell of cells) if (serve(state, cell, null) === 'served') stopWaiting(state, cell);
}

/**
 * Whether the cell is suspended on a draining host, or its kernel must stay there. The queue
 * considers only hosts that are up, and a drain cannot finish until these cells have.
 */
function needsDrainingHost(state: State, cell: Execution): boolean {
  if (cell.state === 'suspended') return state.draining.includes(cell.ranOn);
  const session = state.sessions[cell.session]!;
  const host = session.replicas[session.lastReplica]?.host ?? -1;
  return mustStay(state, session) && state.draining.includes(host);
}

function startNext(
  state: State,
  execution: Execution,
  hasRoom: boolean,
  only: Host | null,
  freed: number,
): void {
  if (hasRoom) serveQueue(state, only, freed, execution);
  examine(state, execution);
}

/** Starts the execution if possible, or else updates what the execution is waiting for. */
function examine(state: State, execution: Execution): void {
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
function runWhenReady(state: State, session: Session, execution: Execution): void {
  const container = state.containers.get(execution.container);
  if (container?.state !== 'ready') return;
  if (execution.parts?.some((part) => state.containers.get(part.container)!.state !== 'ready'))
    return;
  if (state.keepsKernels && !isUsable(session)) {
    // The kernel became unusable while the cell waited, as by losing its majority of replicas. Give
    // back the GPUs and retry the cell.
    release(state, execution);
    retry(state, execution);
    return;
  }
  const plan = sharesGpu(state, execution) ? undefined : planAfterMigration(state, execution);
  if (plan !== undefined) {
    commit(state, execution, plan);
    beginRun(state, session, execution, execution.replica, container);
  } else {
    // The GPUs that were set aside during the migration are occupied, or the cell will share one.
    release(state, execution);
    holdGpus(state, state.hosts[container.host]!);
    if (execution.sharing !== undefined) execution.yielded = 0;
    execution.container = -1;
    execution.state = 'new';
    markCell(state, execution.slot);
  }
}

/** Rejects all cells of a session whose kernel could not be started. */
function refuseAll(state: State, session: Session): void {
  const reason = session.refused;
  session.refused = '';
  if (reason === '') return;
  const waiting = [session.active, ...session.queue.splice(0)];
  for (const slot of waiting) {
    const execution = state.executions.slots[slot]!;
    if (execution.state === 'gpu-wait') stopWaiting(state, execution);
    reject(state, execution, reason);
  }
}

/** Whether the kernel can run cells now. If not, opens or repairs it and makes the cell wait. */
function kernelServes(state: State, session: Session, execution: Execution): boolean {
  if (execution.state === 'new') {
    const { need, gpuType } = execution;
    if (!couldEverFit(state, session.need, gpuType) || !couldEverFit(state, need, gpuType)) {
      reject(state, execution, 'rejected-too-large');
      return false;
    }
    if (session.kernel === 'idle') {
      openKernel(state, session);
    } else if (isFailing(state, session)) {
      // A new cell resets the count of failed starts, so that the kernel is tried again.
      session.failedStarts = 0;
      markKernel(state, session.id);
    }
  }
  if (isUsable(session)) return true;
  if (execution.state === 'gpu-wait') stopWaiting(state, execution);
  if (session.waitingSince !== -1) {
    state.placementQueue.setOverLimit(session, execution.isOverLimit);
    state.placementQueue.hasSmallCells ||= !fitsIn(session.need, execution.need);
  }
  execution.state = 'kernel-wait';
  execution.immediate = false;
  noteReason(execution, 'kernel-starting');
  enterStep(execution, waitStep(state, session), state.now);
  return false;
}

function startOrWait(state: State, execution: Execution): void {
  const waits = execution.state === 'gpu-wait';
  if (!state.keepsKernels && !couldEverFit(state, execution.need, execution.gpuType)) {
    if (!state.spreads || fewestHostsOf(state, execution) === undefined) {
      reject(state, execution, 'rejected-too-large');
      return;
    }
    execution.parts ??= [];
  }
  if (execution.isOverQuota) {
    awaitQuota(state, execution);
    return;
  }
  // Record why hosts refuse the cell before calling `serve`, which may move a replica.
  if (state.explain !== null) explainRefusals(state, execution);
  const isServed = !mustQueue(state, execution) && serve(state, execution, null) === 'served';
  if (isServed && waits) stopWaiting(state, execution);
  else if (!isServed && !waits) startWaiting(state, execution);
  else if (!isServed && state.keepsGpus) keepWaiting(state, execution);
}

/**
 * Serves the waiting cells that now fit on `host`, or on any host if it is null. With `before`,
 * only cells ahead of that execution are tried.
 */
function serveQueue(
  state: State,
  host: Host | null,
  freed: number,
  before: Execution | null,
): void {
  if (state.queue.size === 0) return;
  state.queue.pass(
    (group) => mayServe(state, group, host),
    (execution, group) => {
      if (
        !state.config.strictOrder &&
        host !== null &&
        (isOutOfReach(state, execution, host) || stillWaits(state, execution, host, freed))
      )
        return 'blocked-self';
      const outcome = serve(state, execution, state.config.strictOrder ? null : host, group);
      if (outcome === 'served') stopWaiting(state, execution);
      return outcome;
    },
    state.config.strictOrder,
    before,
    (group) => isClosedToClass(state, group, host),
  );
}

/**
 * Whether a change on `host` cannot help the waiting cell, because its kernel has no replica there
 * and cannot migrate there.
 */
function isOutOfReach(state: State, execution: Execution, host: Host): boolean {
  if (!state.sharesGpus) return false;
  if (state.sessions[execution.session]!.replicas.some((each) => each.host === host.id))
    return false;
  if (isDeferred(execution)) return true;
  if (!state.policy.migrates || execution.need.gpuMillis > host.idle.gpuMillis) return true;
  // A cell migrates at most once, as long as its kernel has a GPU to share.
  if (execution.migrations === 0 || !sharesGpu(state, execution)) return false;
  return candidatesOfCell(state, execution).length > 0;
}

function mayServe(state: State, { need, isGang }: WaitClass, host: Host | null): boolean {
  const { provisionedGpuMillis, allocatedGpuMillis } = state.totals;
  if (isGang) return need.gpuMillis <= provisionedGpuMillis - allocatedGpuMillis;
  if (state.sharesGpus && need.gpuMillis <= 1000) return true;
  return host === null ? state.index.mayFit(need) : fitsIn(need, host.idle);
}
