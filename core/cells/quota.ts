import type { GpuQuotaChanged } from '../events.ts';
import { markCellDirty, markHostDirty } from '../state/dirty-marks.ts';
import { CELL_STEP_INDEX, type Execution, enterStep } from '../state/execution.ts';
import { canKernelRunCell } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { bySubmission } from '../state/wait-queue.ts';
import { removeFromGpuQueue } from './queue-for-gpus.ts';
import { recordDelayReason } from './reply-or-retry.ts';

/**
 * Limits the GPUs that one user's cells hold at the same time. A cell over the limit waits outside
 * the queue, so it reserves no host, suspends no other cell and causes no scale-out.
 */

export function setQuota(
  state: SchedulerState,
  { session: id, user, gpuMillis }: GpuQuotaChanged,
): void {
  const session = state.sessions[id];
  if (session === undefined) return;
  session.quota = { user, gpuMillis };
  state.hasQuotas = true;
}

/**
 * Determines which cells would exceed their user's GPU quota. Such cells leave the GPU wait queue,
 * and cells that are within the quota again are retried.
 */
export function applyQuotas(state: SchedulerState): void {
  const takenByUser = new Map<number, number>();
  const asking: Execution[] = [];
  for (const execution of state.executions.slots) {
    if (execution.state === 'done' || execution.state === 'replying') continue;
    const session = state.sessions[execution.session]!;
    const { quota, active } = session;
    if (quota === undefined || active !== execution.slot) continue;
    const { host, need } = execution;
    const canRun =
      !state.keepsKernels || canKernelRunCell(session) || execution.state === 'suspended';
    if (host !== -1)
      takenByUser.set(quota.user, (takenByUser.get(quota.user) ?? 0) + need.gpuMillis);
    else if (canRun && quota.gpuMillis > 0 && need.gpuMillis > 0) asking.push(execution);
    else setOverQuota(state, execution, false);
  }
  for (const execution of asking.sort(byQuotaOrder)) {
    const { user, gpuMillis: max } = state.sessions[execution.session]!.quota!;
    const taken = takenByUser.get(user) ?? 0;
    // Count the cell's GPUs even if it exceeds the quota. Otherwise the user's later, smaller cells
    // could keep overtaking it.
    const wanted = taken + execution.need.gpuMillis;
    takenByUser.set(user, wanted);
    // The user's first cell always passes, even if the quota has since been lowered below its need.
    setOverQuota(state, execution, taken > 0 && wanted > max);
  }
}

/**
 * The order in which cells get their user's quota: new cells, suspended cells, then jobs.
 * Background work comes after all of these, in the same order.
 */
function byQuotaOrder(a: Execution, b: Execution): number {
  const rank = ({ turn, state }: Execution): number =>
    (turn?.isBackground ? 3 : 0) + (turn?.isJob ? 2 : Number(state === 'suspended'));
  return rank(a) - rank(b) || bySubmission(a, b);
}

function setOverQuota(state: SchedulerState, execution: Execution, isOver: boolean): void {
  if (isOver === (execution.isOverQuota === true)) return;
  execution.isOverQuota = isOver;
  if (execution.state !== 'suspended') markCellDirty(state, execution.slot);
  else if (!isOver) markHostDirty(state, execution.ranOn);
  if (isOver && execution.state === 'gpu-wait') holdCellForQuota(state, execution);
}

/** Holds a cell outside the GPU queue until `applyQuotas` finds room for it in its user's quota. */
export function holdCellForQuota(state: SchedulerState, execution: Execution): void {
  if (execution.state === 'gpu-wait') removeFromGpuQueue(state, execution);
  execution.state = 'quota-wait';
  execution.immediate = false;
  recordDelayReason(execution, 'waited-for-quota');
  enterStep(execution, CELL_STEP_INDEX.queue, state.now);
}
