import { checkDueOrScheduleReview } from '../allocation/review-shared-gpus.ts';
import type { CellWait, PlannerWaitCause } from '../state/cell-plan-types.ts';
import type { Execution } from '../state/execution.ts';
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
): void {
  cell.wait = wait;
  const timer = wait?.reason === 'memory' ? wait.timer : undefined;
  if (timer !== undefined) checkDueOrScheduleReview(state, state.hosts[timer.host]!, timer.at);
}

/**
 * Whether the cell's wait for memory still holds after a change on the host, which concerned only
 * the GPUs `freed`. If so, makes sure that the cell is planned again within `REPLAN_INTERVAL_MS`.
 */
export function stillWaitsForMemory(
  state: SchedulerState,
  { wait }: Execution,
  host: Host,
  freed: number,
): boolean {
  if (wait?.reason !== 'memory' || freed === ALL_GPU_BITS || (wait.gpus & freed) !== 0)
    return false;
  if (state.queue.size <= SHORT_QUEUE_LENGTH && dependsOnOtherGpus(wait.cause)) return false;
  // Cells are retried at the same moments, so that they keep their order.
  const retryAt = wait.plannedAt - (wait.plannedAt % REPLAN_INTERVAL_MS) + REPLAN_INTERVAL_MS;
  return !checkDueOrScheduleReview(state, host, Math.min(wait.timer?.at ?? Infinity, retryAt));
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
