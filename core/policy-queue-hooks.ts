import { performPolicyAction } from './policy-actions.ts';
import { clusterView } from './policy-calls/view-builders.ts';
import type { Execution } from './state/execution.ts';
import { executionViewOf, type SchedulerState } from './state/state.ts';

/** Tells a policy of the cells that enter the queue, before and after they are first tried. */

/** Calls `onQueue`. Returns the cells that `onArrival` may have to hear of once they were tried. */
export function announceCells(state: SchedulerState): Execution[] {
  const { marks, executions, policy, queue } = state;
  const marked = [...new Set(marks.cells)].map((slot) => executions.slots[slot]!);
  marked.sort((a, b) => a.id - b.id);
  const entering = marked.filter((cell) => cell.state === 'new');
  const hasChoice = marks.hosts.length > 0 && queue.size > 1;
  if (policy.onQueue !== undefined && (entering.length > 0 || hasChoice)) {
    const views = entering.map((cell) => executionViewOf(cell));
    policy.onQueue(views, clusterView(state, policy.onQueue), state.policyState);
    queue.sortAgain();
  }
  return marked.filter(({ waitingSince, started }) => waitingSince === -1 && !started);
}

/** Calls `onArrival` for each of these cells that had to enter the queue, in the queue's order. */
export function reportArrivals(state: SchedulerState, cells: readonly Execution[]): void {
  const { onArrival } = state.policy;
  if (onArrival === undefined) return;
  const waiting = cells.filter((cell) => cell.state === 'gpu-wait');
  for (const cell of waiting.sort(state.queue.compare)) {
    const view = clusterView(state, onArrival);
    for (const action of onArrival(executionViewOf(cell), view, state.policyState))
      performPolicyAction(state, action, 'onArrival');
    state.queue.sortAgain();
  }
}
