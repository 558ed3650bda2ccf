import type { Execution } from '../state/execution.ts';
import { allocate, bind } from '../state/ledger.ts';
import { equalVectors } from '../state/resources.ts';
import type { Session } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { beginRun } from './run.ts';

/**
 * The queued cell that would get the replica and the GPUs of `running` if that cell ended now.
 * Undefined if another cell competes for them, or if the choice is the policy's. Changes nothing.
 */
export function successorOf(state: State, running: Execution): Execution | undefined {
  const session = state.sessions[running.session]!;
  const next = equalNext(state, running);
  if (next === undefined || next.moves || state.policy.executor !== undefined) return undefined;
  if (running.state !== 'running' || running.suspensions > 0) return undefined;
  const host = state.hosts[running.host]!;
  if (host.state !== 'up' || host.isSuspect || host.reservedFor !== -1) return undefined;
  if (state.queue.size > 0 || session.migrations.length > 0) return undefined;
  return next.need.gpuMillis > 0 && exceedsQuota(state, session) ? undefined : next;
}

/** The kernel's next cell, if it needs exactly the resources that `running` holds. */
export function equalNext(state: State, running: Execution): Execution | undefined {
  if (!state.keepsKernels || running.host === -1) return undefined;
  const next = state.executions.slots[state.sessions[running.session]!.queue[0] ?? -1];
  return next !== undefined && equalVectors(next.need, running.need) ? next : undefined;
}

/** Whether the current cells of the session's user ask for more GPUs than the user may hold. */
function exceedsQuota({ executions, sessions }: State, { quota }: Session): boolean {
  if (quota === undefined || quota.gpuMillis === 0) return false;
  let gpuMillis = 0;
  for (const { session, slot, need } of executions.slots) {
    const other = sessions[session];
    if (other?.active === slot && other.quota?.user === quota.user) gpuMillis += need.gpuMillis;
  }
  return gpuMillis > quota.gpuMillis;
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
