import {
  countSuspendedOnGpu,
  gpuCandidatesForCell,
  isGpuOpenToCell,
  memoryClaimAt,
} from '../allocation/candidates.ts';
import { checkDueOrScheduleReview } from '../allocation/review-shared-gpus.ts';
import { isFullOfCells } from '../allocation/start-time-on-each-gpu.ts';
import { sharesGpu } from '../gpus/gpu-choice.ts';
import { newTrackedProcess } from '../gpus/process-tracking.ts';
import type { CellWait, PlannerWaitCause } from '../state/cell-plan-types.ts';
import { type Execution, isDeferredByPolicy } from '../state/execution.ts';
import { deviceIdsInBits, hasCudaStarted, processInContainer } from '../state/gpu.ts';
import { ALL_GPU_BITS } from '../state/gpu-type-matching.ts';
import type { Host } from '../state/host.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';

/** Spares a site that shares GPUs from planning for every waiting cell at every event. */

/** A waiting cell is planned again within this time of any change on its host. */
export const REPLAN_INTERVAL_MS = 30_000;
/** With up to this many waiting cells, planning again costs little. */
export const SHORT_QUEUE_LENGTH = 3;

/** Records the planner's latest answer, and sets the timer of a wait that ends by itself. */
export function recordWait(
  state: SchedulerState,
  cell: Execution,
  wait: CellWait | undefined,
  migratesAt: number,
): void {
  cell.wait = wait?.reason === 'memory' && migratesAt !== Infinity ? { ...wait, migratesAt } : wait;
  const timer = wait?.reason === 'memory' ? wait.timer : undefined;
  if (timer !== undefined) checkDueOrScheduleReview(state, state.hosts[timer.host]!, timer.at);
}

/** The hosts on which something has changed, and the bit set of their GPUs that it concerned. */
export interface HostChange {
  readonly hosts: readonly Host[];
  readonly gpus: number;
}

/** Whether it is worth planning for the waiting cell again. */
export function mayHelp(state: SchedulerState, change: HostChange, cell: Execution): boolean {
  if (!state.sharesGpus) return true;
  const { replicas } = state.sessions[cell.session]!;
  for (const host of change.hosts) {
    let replica = replicas.length - 1;
    while (replica >= 0 && replicas[replica]!.host !== host.id) replica--;
    const helps =
      replica === -1
        ? mayMigrateTo(state, cell, host)
        : !stillWaitsForMemory(state, cell, replica, change.gpus);
    if (helps) return true;
  }
  return false;
}

function mayMigrateTo(state: SchedulerState, cell: Execution, host: Host): boolean {
  if (!state.policy.migrates || cell.need.gpuMillis > host.idle.gpuMillis) return false;
  if (isDeferredByPolicy(cell) || cell.state === 'suspended') return false;
  if (cell.wait?.reason === 'memory' && state.queue.size > SHORT_QUEUE_LENGTH)
    return (cell.wait.migratesAt ?? Infinity) <= state.now;
  // A cell migrates at most once, as long as its kernel has a GPU to share.
  if (cell.migrations === 0 || !sharesGpu(state, cell)) return true;
  return gpuCandidatesForCell(state, cell).length === 0;
}

/**
 * Whether the cell's wait for memory still holds after a change on the replica's host, which
 * concerned only the GPUs `freed`. If so, makes sure that the cell is planned again within
 * `REPLAN_INTERVAL_MS`.
 */
function stillWaitsForMemory(
  state: SchedulerState,
  cell: Execution,
  replica: number,
  freed: number,
): boolean {
  const { wait } = cell;
  if (wait?.reason !== 'memory') return false;
  const isShort = state.queue.size <= SHORT_QUEUE_LENGTH;
  const isAnyChange = freed === ALL_GPU_BITS;
  if (dependsOnOtherGpus(wait.cause) && (isShort || isAnyChange)) return false;
  const gpus = (wait.gpus[replica] ?? 0) & freed;
  // Plain sharing books no memory, so its totals say nothing.
  const usesTotals = !isShort && state.config.gpuSharing === 'managed';
  if (usesTotals ? hasRoomByTotals(state, cell, replica, gpus) : isAnyChange || gpus !== 0)
    return false;
  // Cells are retried at the same moments, so that they keep their order.
  const retryAt = wait.plannedAt - (wait.plannedAt % REPLAN_INTERVAL_MS) + REPLAN_INTERVAL_MS;
  const host = state.hosts[state.sessions[cell.session]!.replicas[replica]!.host]!;
  const { timer, migratesAt = -1, plannedAt } = wait;
  const dueAt = Math.min(timer?.at ?? Infinity, migratesAt > plannedAt ? migratesAt : Infinity);
  return !checkDueOrScheduleReview(state, host, Math.min(dueAt, retryAt));
}

/**
 * Whether running cells and reservations leave the cell room on one of the GPUs `gpus` of the
 * replica's host. Room on another GPU than its own goes to the cells that are suspended there.
 */
function hasRoomByTotals(
  state: SchedulerState,
  cell: Execution,
  replica: number,
  gpus: number,
): boolean {
  if (gpus === 0) return false;
  const { host: id, container } = state.sessions[cell.session]!.replicas[replica]!;
  const host = state.hosts[id]!;
  const proc = processInContainer(host, container) ?? newTrackedProcess(container, cell.session);
  const mustMove = cell.state !== 'suspended' && hasRunOnGpu(state, cell);
  return deviceIdsInBits(gpus).some((gpu) => {
    const isMove = mustMove && proc.devices !== 1 << gpu;
    if (isMove && countSuspendedOnGpu(state, host, gpu) > 0) return false;
    const place = { replica, host, gpu, proc, isMove };
    const isFull = isFullOfCells(host, gpu, memoryClaimAt(state, cell, place));
    return !isFull && isGpuOpenToCell(state, cell, place);
  });
}

function hasRunOnGpu({ sessions, hosts }: SchedulerState, cell: Execution): boolean {
  const { replicas, lastReplica, lastContainer } = sessions[cell.session]!;
  const host = hosts[replicas[lastReplica]?.host ?? -1];
  return host !== undefined && hasCudaStarted(processInContainer(host, lastContainer));
}

/**
 * Admission control and the patience for an idle neighbour depend on the whole host, not on one
 * GPU. A reservation is reported before either, and so may hide them.
 */
function dependsOnOtherGpus(cause: PlannerWaitCause): boolean {
  return ['crowded', 'stuck-growing', 'just-used', 'reserved'].includes(cause);
}

/** Whether the time `at` has come. If not, the session's waiting cell is planned again by then. */
export function checkDueOrScheduleReplan(
  state: SchedulerState,
  { replicas }: Session,
  at: number,
): boolean {
  const { host } = replicas.find((each) => each.state === 'ready')!;
  return checkDueOrScheduleReview(state, state.hosts[host]!, at);
}
