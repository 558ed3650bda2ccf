import type { ReplicaCountChanged } from '../events.ts';
import { stopContainer } from '../hosts/containers.ts';
import { canPlaceWithoutExtraRental } from '../hosts/hosts-of-a-real-site.ts';
import { admitsReplica, holdsReplica } from '../hosts/replica-admission.ts';
import { hasRepeatedStartFailures } from '../hosts/start-failures.ts';
import { markKernelDirty } from '../state/dirty-marks.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { isDueForRelease } from './cluster-scaling.ts';
import {
  activeCell,
  markActiveCellDirty,
  newMissingReplicaSlots,
  removeFromPlacementQueue,
  removeReplicaFromHost,
} from './kernel-and-replica-updates.ts';
import { mustPolicyLeaveReplica, whyReplicaCannotMove } from './migrations.ts';

/** On a live site the number of replicas is a target: a kernel has as many as its hosts allow. */

/**
 * The most replicas, up to the odd number `target`, that the kernel could have now. The result is
 * odd too, because two Raft members stop when either fails. `spareHosts` can be had on request.
 */
export function maxPossibleReplicas(
  state: SchedulerState,
  session: Session,
  target: number,
  spareHosts = 0,
): number {
  for (let count = target; count > 1; count -= 2) {
    const able = state.up.filter((id) => {
      const host = state.hosts[id]!;
      if (host.isSuspect || host.isApart || !canPlaceWithoutExtraRental(state, host, count))
        return false;
      if (hasRepeatedStartFailures(host) && state.now < host.failedStarts!.retryAt) return false;
      return holdsReplica(session, id) || admitsReplica(state, host, session);
    });
    if (able.length + spareHosts >= count) return count;
  }
  return 1;
}

/**
 * The container of a replica that should leave its rented host, but that no other host can take.
 * While a cell `awaitsRun`, it may need any replica, so only a draining host counts.
 */
export function strandedReplicaContainer(
  state: SchedulerState,
  session: Session,
  awaitsRun: boolean,
): number | undefined {
  const stranded = session.replicas.find((replica, index) => {
    const host = state.hosts[replica.host];
    if (host === undefined || canPlaceWithoutExtraRental(state, host, session.replicaCount))
      return false;
    if (whyReplicaCannotMove(state, session, index) !== '') return false;
    if (host.state === 'draining') return true;
    const keepsProcess = replica.state === 'ready' && mustPolicyLeaveReplica(session, index);
    return !awaitsRun && !keepsProcess && isDueForRelease(state, host);
  });
  if (stranded === undefined) return undefined;
  const canMove = state.up.some((id) => admitsReplica(state, state.hosts[id]!, session));
  return canMove ? undefined : stranded.container;
}

export function setKernelReplicaCount(
  state: SchedulerState,
  { session: id, replicas, keeps }: ReplicaCountChanged,
): void {
  const session = state.sessions[id];
  if (session?.state !== 'open' || session.migrations.length > 0) return;
  session.replicaCount = replicas;
  if (session.kernel === 'idle') return;
  removeFromPlacementQueue(state, session);
  if (replicas < session.replicas.length) keepOnly(state, session, keeps);
  session.replicas.push(...newMissingReplicaSlots(replicas - session.replicas.length));
  markKernelDirty(state, id);
  markActiveCellDirty(state, session);
}

function keepOnly(state: SchedulerState, session: Session, keeps: number): void {
  const kept = session.replicas.find(({ container }) => container === keeps);
  for (const replica of session.replicas) {
    const container = state.containers.get(replica.container);
    if (container === undefined) continue;
    if (replica === kept) container.replica = 0;
    else {
      removeReplicaFromHost(state, session, replica);
      stopContainer(state, container);
    }
  }
  session.lastReplica = kept && session.replicas[session.lastReplica] === kept ? 0 : -1;
  session.replicas = kept ? [kept] : [];
  // Reset the count of failed starts, which belonged to the replicas that were just removed.
  session.failedStarts = 0;
  const active = activeCell(state, session);
  if (active === undefined) return;
  active.yielded = 0;
  active.replica = Math.min(active.replica, 0);
}
