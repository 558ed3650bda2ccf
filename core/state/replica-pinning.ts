import type { KernelReplicaSlot, Session } from './session.ts';
import type { SchedulerState } from './state.ts';

/**
 * Whether nothing may take the kernel away from the replica that ran its latest cell, because
 * values would be lost. Its cells then run on that replica even while the host is draining.
 */
export function mustStayOnReplica(state: SchedulerState, session: Session): boolean {
  if (session.stays === 'required') return true;
  if (session.stays !== 'tied') return false;
  const last = session.replicas[session.lastReplica];
  return last !== undefined && state.hosts[last.host]?.isLeaving !== true;
}

/** Whether the kernel's cells may run on this replica even if its host is draining. */
export function mayRunInDrain(
  state: SchedulerState,
  session: Session,
  replica: KernelReplicaSlot,
): boolean {
  if (session.outlastsDrain && state.up.length === 0) return true;
  return mustStayOnReplica(state, session) && session.replicas[session.lastReplica] === replica;
}
