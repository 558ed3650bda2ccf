import { markHostDirty, markPlacementQueueDirty } from '../state/dirty-marks.ts';
import type { Execution } from '../state/execution.ts';
import type { Host } from '../state/host.ts';
import { reservingExecution } from '../state/resource-ledger.ts';
import type { Session } from '../state/session.ts';
import { removeFrom, type SchedulerState } from '../state/state.ts';

/**
 * Work that stays first in its queue may reserve a second host after this many periods of
 * `starvationMs`. The wait for each further host is twice the previous wait.
 */
const PERIODS = 12;

/**
 * How many hosts the head of a queue may reserve. After waiting `starvationMs` it may reserve one,
 * whose freed resources then go to nobody else. The longer it stays first, the more hosts it may
 * reserve, so that a host that is busy for days cannot block it. The number grows logarithmically,
 * because reserved GPUs stand idle.
 */
export function maxReservedHosts(
  state: SchedulerState,
  first: { readonly waitingSince: number; firstSince: number },
): number {
  const { now } = state;
  const { starvationMs } = state.config;
  if (starvationMs === 0 || now - first.waitingSince < starvationMs) return 0;
  if (first.firstSince === -1) first.firstSince = now;
  return 1 + Math.floor(Math.log2(1 + (now - first.firstSince) / (PERIODS * starvationMs)));
}

/** Reserves the host, so that only this session may place a replica there. */
export function reserveForSession(state: SchedulerState, host: Host, session: Session): void {
  state.placementQueue.markException(session);
  host.reservedForSession = session.id;
  session.reserved.push(host.id);
}

/** Only this execution gets GPUs of the host from now on. */
export function reserveForExecution(state: SchedulerState, host: Host, execution: Execution): void {
  host.reservedFor = execution.id;
  execution.reserved.push(host.id);
  state.reservations++;
  state.reservers.add(execution);
}

/** The executions that have reserved hosts, in an order that a restored snapshot shares. */
export function executionsWithReservations({ reservers }: SchedulerState): Execution[] {
  return [...reservers].sort((a, b) => a.slot - b.slot);
}

export function endSessionReservations(state: SchedulerState, session: Session): void {
  for (const host of session.reserved.splice(0)) {
    state.hosts[host]!.reservedForSession = -1;
    markPlacementQueueDirty(state);
  }
}

export function endExecutionReservations(state: SchedulerState, execution: Execution): void {
  if (execution.reserved.length === 0) return;
  state.reservers.delete(execution);
  for (const host of execution.reserved.splice(0)) {
    state.hosts[host]!.reservedFor = -1;
    state.reservations--;
    markHostDirty(state, host);
  }
}

/** Cancels all reservations of a host that is leaving service. */
export function endAllReservationsOfHost(state: SchedulerState, host: Host): void {
  if (host.reservedFor !== -1) {
    const execution = reservingExecution(state, host);
    removeFrom(execution.reserved, host.id);
    if (execution.reserved.length === 0) state.reservers.delete(execution);
    host.reservedFor = -1;
    state.reservations--;
  }
  const session = state.sessions[host.reservedForSession];
  if (session !== undefined) removeFrom(session.reserved, host.id);
  host.reservedForSession = -1;
}
