import { NbosError } from './errors.ts';
import { continueDraining, drainForPolicy } from './kernels/drains.ts';
import { mustPolicyLeaveReplica, requestMove } from './kernels/migrations.ts';
import type { PolicyAction } from './policies/policy.ts';
import { clusterViewForTimer } from './policy-calls/view-builders.ts';
import { markPlacementQueueDirty } from './state/dirty-marks.ts';
import type { Session } from './state/session.ts';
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
    act(state, action);
  continueDraining(state);
  // `onTimer` may have changed policy state that the policy's `order` function reads.
  state.queue.sortAgain();
  // Another cell may now be first in the queue, so retry the waiting work.
  markPlacementQueueDirty(state);
}

/**
 * Performs a policy's action. Throws if the action names an unknown session, host or execution;
 * ignores an action that the rules forbid at the moment.
 */
function act(state: SchedulerState, action: PolicyAction): void {
  switch (action.kind) {
    case 'suspend':
      suspend(state, action.execution);
      break;
    case 'move': {
      const session = notebookOf(state, action);
      const replica = session.replicas.findIndex(({ host }) => host === action.from);
      if (replica === -1 || action.from === -1)
        throw fault(state, `moves a replica from host ${action.from}`, 'its `hosts`');
      const isPinned = session.pinned && replica === session.lastReplica;
      const move = { session: session.id, replica, host: hostOf(state, action.to).id };
      if (!isPinned && !mustPolicyLeaveReplica(session, replica)) requestMove(state, move);
      break;
    }
    case 'hibernate': {
      const { id, active, pinned, kernel } = notebookOf(state, action);
      if (active === -1 && !pinned && kernel === 'placed')
        state.effects.push({ kind: 'hibernate', session: id });
      break;
    }
    default:
      drainForPolicy(state, hostOf(state, action.host));
  }
}

function notebookOf(state: SchedulerState, { session }: { readonly session: number }): Session {
  const known = state.sessions[session];
  if (known !== undefined && known.state !== 'closed') return known;
  throw fault(state, `names session ${session}, which is not open`, '`view.notebooks`');
}

function hostOf(state: SchedulerState, id: number) {
  const host = state.hosts[id];
  if (host !== undefined && host.state !== 'gone') return host;
  throw fault(state, `names host ${id}, which is not there`, '`view.hosts`');
}

function fault({ policy }: SchedulerState, what: string, list: string): NbosError {
  const hint = `Name only what is in ${list}.`;
  return new NbosError('policy-failed', `onTimer() of policy ${policy.name} ${what}`, hint);
}

function suspend(state: SchedulerState, id: number): void {
  const { policy } = state;
  if (policy.suspends !== true) {
    throw new NbosError(
      'policy-failed',
      `onTimer() of policy ${policy.name} suspends execution ${id}, but the policy does not say so`,
      'Set `suspends: true`.',
    );
  }
  const execution = state.executions.slots.find((candidate) => candidate.id === id);
  if (execution === undefined || execution.state !== 'running') {
    throw new NbosError(
      'policy-failed',
      `onTimer() of policy ${policy.name} suspends execution ${id}, which does not run`,
      'Suspend only executions in `view.running`.',
    );
  }
  execution.state = 'suspending';
  state.effects.push({ kind: 'suspend', execution: execution.slot, ticket: execution.ticket });
}
