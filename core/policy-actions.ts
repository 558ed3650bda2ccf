import { NbosError } from './errors.ts';
import { drainForPolicy } from './kernels/drains.ts';
import { mustPolicyLeaveReplica, requestMove } from './kernels/migrations.ts';
import type { PolicyAction } from './policies/policy.ts';
import type { Host } from './state/host.ts';
import type { Session } from './state/session.ts';
import type { SchedulerState } from './state/state.ts';

/**
 * Performs a policy's action. Throws if the action names an unknown session, host or execution;
 * ignores an action that the rules forbid at the moment.
 */
export function performPolicyAction(
  state: SchedulerState,
  action: PolicyAction,
  hook: 'onTimer' | 'onArrival',
): void {
  const caller = `${hook}() of policy ${state.policy.name}`;
  switch (action.kind) {
    case 'suspend':
      suspend(state, caller, action.execution);
      break;
    case 'move': {
      const session = notebookOf(state, caller, action.session);
      const replica = session.replicas.findIndex(({ host }) => host === action.from);
      if (replica === -1 || action.from === -1)
        throw fault(caller, `moves a replica from host ${action.from}`, 'its `hosts`');
      const isPinned = session.pinned && replica === session.lastReplica;
      const move = { session: session.id, replica, host: hostOf(state, caller, action.to).id };
      if (!isPinned && !mustPolicyLeaveReplica(session, replica)) requestMove(state, move);
      break;
    }
    case 'hibernate': {
      const { id, active, pinned, kernel } = notebookOf(state, caller, action.session);
      if (active === -1 && !pinned && kernel === 'placed')
        state.effects.push({ kind: 'hibernate', session: id });
      break;
    }
    default:
      drainForPolicy(state, hostOf(state, caller, action.host));
  }
}

function notebookOf(state: SchedulerState, caller: string, session: number): Session {
  const known = state.sessions[session];
  if (known !== undefined && known.state !== 'closed') return known;
  throw fault(caller, `names session ${session}, which is not open`, '`view.notebooks`');
}

function hostOf(state: SchedulerState, caller: string, id: number): Host {
  const host = state.hosts[id];
  if (host !== undefined && host.state !== 'gone') return host;
  throw fault(caller, `names host ${id}, which is not there`, '`view.hosts`');
}

function fault(caller: string, what: string, list: string): NbosError {
  const hint = `Name only what is in ${list}.`;
  return new NbosError('policy-failed', `${caller} ${what}`, hint);
}

function suspend(state: SchedulerState, caller: string, id: number): void {
  if (state.policy.suspends !== true) {
    throw new NbosError(
      'policy-failed',
      `${caller} suspends execution ${id}, but the policy does not say so`,
      'Set `suspends: true`.',
    );
  }
  const execution = state.executions.slots.find((candidate) => candidate.id === id);
  if (execution === undefined || execution.state !== 'running') {
    throw new NbosError(
      'policy-failed',
      `${caller} suspends execution ${id}, which does not run`,
      'Suspend only executions in `view.running`.',
    );
  }
  execution.state = 'suspending';
  state.effects.push({ kind: 'suspend', execution: execution.slot, ticket: execution.ticket });
}
