import type { DrainRequested } from '../events.ts';
import { rentsHostsForStandbys } from '../hosts/hosts-of-a-real-site.ts';
import { cancelDrain, releaseHost, startDrain } from '../hosts/lifecycle.ts';
import { askForHosts, mayProvision } from '../hosts/provisioning.ts';
import type { Host } from '../state/host.ts';
import { addSubscription, removeSubscription } from '../state/resource-ledger.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { markActiveCellDirty } from './kernel-and-replica-updates.ts';
import {
  chooseDrainTargetHost,
  mustPolicyLeaveReplica,
  startMigration,
  whyReplicaCannotMove,
} from './migrations.ts';

/** Drains hosts: migrates their replicas to other hosts, then releases them. */

/** Starts or cancels a drain on an operator's request. */
export function requestDrain(
  state: SchedulerState,
  { host: id, on, isLeaving }: DrainRequested,
): void {
  const host = state.hosts[id];
  if (host === undefined || (host.state !== 'up' && host.state !== 'draining')) return;
  host.drainOrdered = on;
  if (host.isLeaving !== isLeaving) host.isLeaving = isLeaving;
  // The host is going away, so reschedule the kernels that would otherwise wait for it.
  if (isLeaving)
    for (const id of host.containers) {
      const session = state.sessions[state.containers.get(id)!.session];
      if (session?.stays === 'tied') markActiveCellDirty(state, session);
    }
  if (!on) cancelDrain(state, host);
  else if (host.state === 'up') startDrain(state, host);
}

/**
 * Starts emptying a host at the policy's request, unless the cluster is at its minimum size or a
 * kernel on the host holds state that cannot move.
 */
export function drainForPolicy(state: SchedulerState, host: Host): void {
  const isPinned = host.containers.some((id) => {
    const session = state.sessions[state.containers.get(id)!.session];
    return session?.lastContainer === id && (session.pinned || session.stays !== undefined);
  });
  if (host.isOwn) return;
  if (host.state !== 'up' || state.up.length <= state.bounds.min || isPinned) return;
  if (host.processes.every(({ canRestart }) => canRestart)) startDrain(state, host);
}

/**
 * Goes on moving replicas off the hosts that the policy or autoscaler chose to empty. A host
 * returns to service if one of its replicas has nowhere to go.
 */
export function continueDraining(state: SchedulerState): void {
  for (const id of [...state.draining]) {
    const host = state.hosts[id]!;
    if (!host.drainOrdered) moveWhatCan(state, host);
  }
}

/**
 * Releases the draining hosts that are empty, and continues the drains that an operator ordered.
 */
export function releaseDrainedHosts(state: SchedulerState): void {
  if (state.draining.length === 0) return;
  for (const id of [...state.draining]) {
    const host = state.hosts[id]!;
    if (host.containers.length === 0 && host.running === 0) releaseHost(state, host);
    else if (host.drainOrdered) moveWhatCan(state, host);
  }
}

function moveWhatCan(state: SchedulerState, host: Host): void {
  for (const container of [...host.containers]) {
    if (host.state !== 'draining') return;
    const placed = placeOf(state, container);
    if (placed === undefined || whyReplicaCannotMove(state, placed.session, placed.replica) !== '')
      continue;
    const { session, replica } = placed;
    const target = chooseDrainTargetHost(state, host, session);
    const deservesHost = session.replicaCount === 1 || rentsHostsForStandbys(state);
    if (target !== undefined) startMigration(state, session, replica, target, null);
    else if (!host.drainOrdered) cancelDrain(state, host);
    else if (state.pending.length === 0 && mayProvision(state) && deservesHost)
      askForHosts(state, 1, session.need, session);
  }
}

/** The session and replica index of a container; undefined if it is not a replica. */
function placeOf(
  state: SchedulerState,
  container: number,
): { session: Session; replica: number } | undefined {
  const session = state.sessions[state.containers.get(container)!.session];
  const replica = session?.replicas.findIndex((each) => each.container === container) ?? -1;
  return session === undefined || replica === -1 ? undefined : { session, replica };
}

/**
 * Migrates all replicas off an idle host, so that it can be released. If any replica cannot move,
 * changes nothing and returns false.
 */
export function tryMigrateAllReplicas(state: SchedulerState, host: Host): boolean {
  // Check every replica before searching for any target, because searches cost far more.
  const replicas: { session: Session; replica: number }[] = [];
  for (const container of host.containers) {
    const placed = placeOf(state, container);
    if (placed === undefined || mustPolicyLeaveReplica(placed.session, placed.replica))
      return false;
    if (whyReplicaCannotMove(state, placed.session, placed.replica) !== '') return false;
    replicas.push(placed);
  }
  const moves: { session: Session; replica: number; target: Host }[] = [];
  for (const { session, replica } of replicas) {
    const target = chooseDrainTargetHost(state, host, session);
    if (target === undefined) {
      for (const move of moves) removeSubscription(state, move.target, move.session.need);
      return false;
    }
    // Count the replica against the target for now, so that the search for the next replica's
    // target sees this load.
    addSubscription(state, target, session.need);
    moves.push({ session, replica, target });
  }
  for (const { session, replica, target } of moves) {
    removeSubscription(state, target, session.need);
    startMigration(state, session, replica, target, null);
  }
  startDrain(state, host);
  return true;
}
