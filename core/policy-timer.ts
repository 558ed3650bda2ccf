import { continueDraining } from './kernels/drains.ts';
import { performPolicyAction } from './policy-actions.ts';
import { clusterViewForTimer } from './policy-calls/view-builders.ts';
import { markPlacementQueueDirty } from './state/dirty-marks.ts';
import type { SchedulerState } from './state/state.ts';

/** Calls the policy's `onTimer` at multiples of `everyMs`, and performs the returned actions. */

/** Sets the policy's timer if it is needed and not already set. Called after every step. */
export function armPolicyTimer(state: SchedulerState): void {
  const { everyMs, onTimer, whileIdle } = state.policy;
  if (everyMs === undefined || onTimer === undefined || state.policyTimerArmed) return;
  const hasWork = state.totals.running > 0 || state.queue.size > 0;
  if (!hasWork && !(whileIdle === true && state.totals.sessionsOpen > 0)) return;
  state.policyTimerArmed = true;
  const at = (Math.floor(state.now / everyMs) + 1) * everyMs;
  state.effects.push({ kind: 'set-timer', timer: 'policy', key: 0, at });
}

/** Calls the policy's `onTimer` hook and performs the actions that it returns. */
export function runPolicyTimer(state: SchedulerState): void {
  const { policy } = state;
  state.policyTimerArmed = false;
  if (policy.onTimer === undefined) return;
  for (const action of policy.onTimer(clusterViewForTimer(state), state.policyState))
    performPolicyAction(state, action, 'onTimer');
  continueDraining(state);
  // `onTimer` may have changed policy state that the policy's `order` function reads.
  state.queue.sortAgain();
  // Another cell may now be first in the queue, so retry the waiting work.
  markPlacementQueueDirty(state);
}
