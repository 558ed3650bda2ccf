import { recordProcessEnded } from '../gpus/process-tracking.ts';
import { isHostBooting } from '../hosts/hosts-of-a-real-site.ts';
import { markCellDirty, markHostDirty, markPlacementQueueDirty } from '../state/dirty-marks.ts';
import type { Execution } from '../state/execution.ts';
import { processInContainer } from '../state/gpu.ts';
import type { SchedulerState } from '../state/state.ts';
import { activeCell } from './kernel-and-replica-updates.ts';

/** Breaks deadlocks in which cells wait while GPUs are idle. Runs once in each scaling round. */

/** Whether work waits while GPUs are idle or nothing runs, so that a round could act. */
export function mayBeDeadlocked({ queue, placementQueue, totals }: SchedulerState): boolean {
  if (queue.size + placementQueue.size === 0) return false;
  return totals.running === 0 || totals.provisionedGpuMillis > totals.allocatedGpuMillis;
}

/**
 * Lets waiting cells ignore the hosts' oversubscription limit, as many as the idle GPUs could
 * serve. The limit exists to make the cluster grow, so while no new host is booting, the limit must
 * not keep cells from idle GPUs.
 */
export function waiveSubscriptionLimit(state: SchedulerState): void {
  const { queue, placementQueue, totals, index } = state;
  if (queue.size + placementQueue.size === 0 || isHostBooting(state)) return;
  if (!state.keepsKernels || state.reserves) return;
  let idle = totals.provisionedGpuMillis - totals.allocatedGpuMillis;
  const fits = (need: Execution['need']): boolean => need.gpuMillis <= idle && index.mayFit(need);
  const waive = (execution: Execution): void => {
    if (execution.isOverLimit || !fits(execution.need)) return;
    idle -= execution.need.gpuMillis;
    execution.isOverLimit = true;
    placementQueue.setOverLimit(state.sessions[execution.session]!, true);
    markPlacementQueueDirty(state);
    markCellDirty(state, execution.slot);
  };
  const tryFirst = (execution: Execution) => {
    waive(execution);
    return 'blocked-class' as const;
  };
  queue.pass(({ need }) => index.mayFit(need), tryFirst, false);
  placementQueue.pass((session, isOverLimit) => {
    if (idle <= 0) return 'stop';
    if (isOverLimit) return 'skip-group';
    if (!placementQueue.hasSmallCells && !fits(session.need)) return 'skip-group';
    const waiting = activeCell(state, session);
    if (waiting?.state === 'kernel-wait') waive(waiting);
    return 'next';
  });
}

/**
 * Breaks a deadlock among processes that cannot give up their GPUs while their cells wait for more
 * GPUs. If no cell runs and no host is starting, treats the first such process as ended, because
 * its cell needs a new process anyway.
 */
export function breakStuckGpuDeadlock(state: SchedulerState): void {
  if (!state.keepsGpus || state.queue.size === 0) return;
  if (state.totals.running > 0 || isHostBooting(state)) return;
  for (const { session, need, waitingSince, slot } of state.queue.inOrder()) {
    if (state.now - waitingSince < state.config.pinnedCardWaitMs) continue;
    for (const { host, container } of state.sessions[session]!.replicas) {
      const proc = host === -1 ? undefined : processInContainer(state.hosts[host]!, container);
      if (proc === undefined || proc.held === 0) continue;
      // Retry the cell explicitly. Its process may already hold enough GPUs, but the queue looks
      // only at idle GPUs and would skip it.
      markCellDirty(state, slot);
      if (proc.cards.length * 1000 >= need.gpuMillis) continue;
      recordProcessEnded(proc);
      markHostDirty(state, host);
      return;
    }
  }
}
