import type { Execution } from '../books/execution-book.ts';
import { keeperOf } from '../books/keeper-book.ts';
import { markCell, markClaims, markHost } from '../books/marks.ts';
import type { State } from '../books/state.ts';
import { endProcess } from '../cards/keeping.ts';
import { activeCell } from './kernel.ts';

/** Rules that give way, once in a scaling round, where cells would wait beside idle GPUs. */

/**
 * The subscription limit makes the cluster grow. Where no host is coming, it must not keep a cell
 * from GPUs that idle: as many kernels as these GPUs could serve may exceed it, for one cell.
 */
export function waiveLimit(state: State): void {
  const { queue, placementQueue, totals, index } = state;
  if (queue.size + placementQueue.length === 0 || state.pending.length > 0) return;
  if (!state.keepsKernels || state.reserves) return;
  let idle = totals.provisionedGpuMillis - totals.allocatedGpuMillis;
  const waive = (execution: Execution): void => {
    if (execution.need.gpuMillis > idle || !index.mayFit(execution.need)) return;
    if (execution.isOverLimit) return;
    idle -= execution.need.gpuMillis;
    execution.isOverLimit = true;
    markClaims(state);
    markCell(state, execution.slot);
  };
  const tryFirst = (execution: Execution) => {
    waive(execution);
    return 'blocked-class' as const;
  };
  queue.pass(({ need }) => index.mayFit(need), tryFirst, false);
  for (let at = 0; at < placementQueue.length && idle > 0; at++) {
    const waiting = activeCell(state, state.sessions[placementQueue[at]!]!);
    if (waiting?.state === 'kernel-wait') waive(waiting);
  }
}

/**
 * Stuck processes that each wait for more cards than they have can block each other for ever. When
 * nothing else moves, the books give up the first: its cell needs a new process anyway.
 */
export function freeStuckCards(state: State): void {
  if (!state.keepsCards || state.queue.size === 0) return;
  if (state.totals.running > 0 || state.pending.length > 0) return;
  for (const { session, need, waitingSince, slot } of state.queue.inOrder()) {
    if (state.now - waitingSince < state.config.pinnedCardWaitMs) continue;
    for (const { host, container } of state.sessions[session]!.replicas) {
      const keeper = host === -1 ? undefined : keeperOf(state.hosts[host]!, container);
      if (keeper === undefined || keeper.held === 0) continue;
      // The queue passes over a cell whose process has all that it needs, as after a yield.
      markCell(state, slot);
      if (keeper.cards.length * 1000 >= need.gpuMillis) continue;
      endProcess(keeper);
      markHost(state, host);
      return;
    }
  }
}
