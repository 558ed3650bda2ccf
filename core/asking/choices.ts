import { delayOf, type Execution } from '../books/execution-book.ts';
import type { Host } from '../books/host-book.ts';
import type { Session } from '../books/session-book.ts';
import { type State, viewOf } from '../books/state.ts';
import { startEstimateMs } from '../cards/own-card.ts';
import { NbosError } from '../errors.ts';
import type { TargetRequest } from '../policies/views.ts';
import { Cluster, hostViews, notebookView } from './looks.ts';

/** Calls the policy's optional hooks. An undefined result leaves the choice to the scheduler. */

/** The policy's choice among the replicas that could run the cell, as an index. */
export function askExecutor(
  state: State,
  session: Session,
  execution: Execution,
  able: readonly number[],
): number | undefined {
  if (able.length < 2) return undefined;
  const ids = able.map((index) => session.replicas[index]!.host);
  const candidates = hostViews(state, ids).map((host, at) =>
    Object.assign(host, {
      isLast: able[at] === session.lastReplica,
      startMs: startEstimateMs(state, session, able[at]!, execution.need.gpuMillis),
    }),
  );
  const view = new Cluster(state);
  const chosen = state.policy.executor!(candidates, viewOf(execution), view, state.policyState);
  return chosen === undefined ? undefined : able[placeIn(state, 'executor', ids, chosen)];
}

/** The policy's choice among the hosts that admit a replica of the session. */
export function askTarget(
  state: State,
  session: Session,
  purpose: TargetRequest['purpose'],
  admits: (host: Host) => boolean,
): Host | undefined {
  const { target } = state.policy;
  if (target === undefined) return undefined;
  const ids = state.up.filter((id) => admits(state.hosts[id]!));
  if (ids.length < 2) return undefined;
  const request = { notebook: notebookView(state, session), purpose };
  const chosen = target(hostViews(state, ids), request, new Cluster(state), state.policyState);
  return chosen === undefined
    ? undefined
    : state.hosts[ids[placeIn(state, 'target', ids, chosen)]!];
}

function placeIn(state: State, name: string, ids: readonly number[], chosen: number): number {
  const at = ids.indexOf(chosen);
  if (at !== -1) return at;
  throw new NbosError(
    'policy-failed',
    `${name}() of policy ${state.policy.name} chose host ${chosen}, which was not offered`,
    `Return the id of one of the hosts that it is given (${ids.join(', ')}), or undefined.`,
  );
}

/** The fewest hosts that the policy wants, and the most that it would keep. */
export function askHosts(state: State): readonly [least: number, most: number] | undefined {
  const wanted = state.policy.hosts?.(new Cluster(state), state.policyState);
  return typeof wanted === 'number' ? [wanted, wanted] : wanted;
}

/** Tells the policy of a cell that has been completed. */
export function tellOutcome(state: State, execution: Execution): void {
  const { onCell } = state.policy;
  if (onCell === undefined) return;
  const { session, cell, need, reason, idleMs } = execution;
  const outcome = {
    session,
    cell,
    gpuMillis: need.gpuMillis,
    delayMs: delayOf(execution),
    ownDelayMs: Math.max(0, -idleMs),
    reason,
    idleMs: Math.max(0, idleMs),
    isFirst: state.sessions[session]!.executed === 1,
  };
  onCell(outcome, state.policyState, state.policyOptions);
}
