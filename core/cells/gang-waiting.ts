import {
  fullHostGpuOffer,
  type HostGpuOffer,
  idleGpuOffer,
  maxGangHostsOfType,
  minimalHostTypesForExecution,
  packGangOntoHosts,
} from '../hosts/gang-packing.ts';
import {
  endExecutionReservations,
  executionsWithReservations,
  maxReservedHosts,
  reserveForExecution,
} from '../hosts/host-reservations.ts';
import { provisionHostOfType } from '../hosts/provisioning.ts';
import { CELL_STEP_INDEX, type Execution, enterStep } from '../state/execution.ts';
import { emitFact, type SchedulerState } from '../state/state.ts';
import { recordDelayReason } from './reply-or-retry.ts';

/**
 * A gang is a job that spans several hosts. This file provisions hosts for waiting gangs, and
 * reserves hosts for a gang that has waited long.
 */

/** Requests the hosts that waiting gangs (multi-host jobs) still need, oldest gang first. */
export function askForGangHosts(state: SchedulerState): void {
  const { gangs } = state.queue;
  if (gangs.length === 0 || state.config.scaling === 'none') return;
  /** Ids of the hosts that this loop has already assigned to earlier gangs. */
  const claimed = new Set<number>();
  /** The multi-host jobs for which the cluster cannot grow enough. */
  const stalled: Execution[] = [];
  // In strict order only the head of the queue can start, so hosts for an older job would idle.
  for (const gang of state.config.strictOrder ? gangs.toSorted(state.queue.compare) : gangs) {
    // A later job must not take the hosts that may still be added for an earlier one.
    if (stalled.some(({ partition }) => state.queue.overlaps(partition, gang.partition))) continue;
    const taken = roomWithNewHosts(state, gang, claimed);
    for (const { host } of taken ?? []) claimed.add(host.id);
    const isComing = taken?.some(({ host }) => host.state === 'pending') ?? false;
    if (isComing) recordDelayReason(gang, 'scaled-out');
    const step = isComing ? CELL_STEP_INDEX.provisioning : CELL_STEP_INDEX.queue;
    if (gang.step !== step && !gang.started) enterStep(gang, step, state.now);
    if (taken === undefined) stalled.push(gang);
  }
}

function roomWithNewHosts(
  state: SchedulerState,
  gang: Execution,
  claimed: ReadonlySet<number>,
): HostGpuOffer[] | undefined {
  const rooms = [...state.up, ...state.pending]
    .filter((id) => !claimed.has(id))
    .map((id) => idleGpuOffer(state, gang, state.hosts[id]!));
  let taken = packGangOntoHosts(state, gang, rooms);
  const plan = minimalHostTypesForExecution(state, gang)!;
  for (const type of plan) {
    if (taken !== undefined) break;
    if (state.hostsOfType[type]! >= maxGangHostsOfType(plan, type)) continue;
    const host = provisionHostOfType(state, type);
    if (host === undefined) continue;
    rooms.push(idleGpuOffer(state, gang, host));
    taken = packGangOntoHosts(state, gang, rooms);
  }
  return taken;
}

/**
 * Prevents deadlock between host reservations: two executions that each reserved part of what they
 * need would wait for each other for ever. So a multi-host job keeps reservations only if it is the
 * oldest waiting execution, and then all other executions lose theirs.
 */
export function cancelRivalHostReservations(state: SchedulerState, oldest: Execution): void {
  if (state.reservations === oldest.reserved.length) return;
  const rivals = oldest.parts === undefined ? state.queue.gangs : executionsWithReservations(state);
  for (const rival of rivals)
    if (rival !== oldest && state.queue.overlaps(rival.partition, oldest.partition))
      endExecutionReservations(state, rival);
}

/**
 * Reserves enough hosts for a multi-host job that has waited long: the largest hosts first, then
 * the least busy. If the present hosts cannot hold the job, reserves none, since they would idle in
 * vain.
 */
export function reserveHostsForGang(state: SchedulerState, gang: Execution): void {
  const max = maxReservedHosts(state, gang);
  if (max === 0) return;
  const candidates = state.up
    .map((id) => fullHostGpuOffer(state, gang, state.hosts[id]!))
    .filter(({ gpus }) => gpus > 0);
  if (packGangOntoHosts(state, gang, candidates) === undefined) {
    endExecutionReservations(state, gang);
    return;
  }
  const kept = candidates.filter(({ host }) => host.reservedFor === gang.id);
  const busyOf = ({ host }: HostGpuOffer): number => host.allocated.gpuMillis;
  const others = candidates
    .filter(({ host }) => host.reservedFor === -1)
    .sort((a, b) => b.gpus - a.gpus || busyOf(a) - busyOf(b) || a.host.id - b.host.id);
  for (const room of others) {
    const needed = packGangOntoHosts(state, gang, kept)?.length ?? Number.POSITIVE_INFINITY;
    if (kept.length >= needed + max - 1) return;
    kept.push(room);
    reserveForExecution(state, room.host, gang);
    emitFact(state, 'keep', room.host.id, gang.session, gang.cell, room.gpus * 1000, '');
  }
}
