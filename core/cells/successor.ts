import type { Execution } from '../state/execution.ts';
import { allocate, bind } from '../state/ledger.ts';
import { equalVectors } from '../state/resources.ts';
import type { State } from '../state/state.ts';
import { beginRun } from './run.ts';

/**
 * Replays journals of 0.3.0, in which one event could end a cell and start the kernel's next cell
 * ahead of the queue. No sequence of other events has the same outcome.
 */

/** The kernel's next cell, if it needs exactly the resources that `running` holds. */
export function equalNext(state: State, running: Execution): Execution | undefined {
  if (!state.keepsKernels || running.host === -1) return undefined;
  const next = state.executions.slots[state.sessions[running.session]!.queue[0] ?? -1];
  return next !== undefined && equalVectors(next.need, running.need) ? next : undefined;
}

/** Runs `next` on the replica and the devices that the previous cell has released in this step. */
export function startSuccessor(state: State, next: Execution, devices: number): void {
  const session = state.sessions[next.session]!;
  const { host, container } = session.replicas[session.lastReplica]!;
  if (state.reserves) {
    next.host = host;
    bind(state, next, host);
  } else allocate(state, next, state.hosts[host]!, devices);
  beginRun(state, session, next, session.lastReplica, state.containers.get(container)!);
}
