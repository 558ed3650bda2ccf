import type { DelayReason } from '../delay-reasons.ts';
import { hasBusyGpus, wouldDepleteBuffer } from '../hosts/buffer-hosts.ts';
import { addContainerToHost, startContainer } from '../hosts/containers.ts';
import { maxReservedHosts, reserveForSession } from '../hosts/host-reservations.ts';
import {
  canPlaceWithoutExtraRental,
  rentsHostsForStandbys,
} from '../hosts/hosts-of-a-real-site.ts';
import { obtainContainer } from '../hosts/prewarm-pool.ts';
import {
  askForHosts,
  claimRoomOnBootingHost,
  releaseBootingHostClaim,
} from '../hosts/provisioning.ts';
import {
  admitsReplica,
  chooseHost,
  couldHoldReplica,
  hasPartitionedReplica,
} from '../hosts/replica-admission.ts';
import { maxSubscriptionRatio, mayExceedSubscription } from '../hosts/subscription-ratio.ts';
import { askPolicyForReplicaHost } from '../policy-calls/policy-hooks.ts';
import { takeDirtyMarks } from '../state/dirty-marks.ts';
import type { Host } from '../state/host.ts';
import { fitsIn } from '../state/resources.ts';
import {
  avoidsHosts,
  canKernelRunCell,
  countVotingReplicas,
  isBeingMoved,
  type Session,
} from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  assignReplicaToHost,
  enqueueForPlacement,
  hasRunningCell,
  hasTooManyFailedStarts,
  markActiveCellDirty,
  removeFromPlacementQueue,
  stopKernel,
  unassignReplica,
} from './kernel-and-replica-updates.ts';

/**
 * Places missing replicas on hosts. If capacity was freed, the kernels in the placement queue come
 * first, oldest first. The kernels that event handlers listed in `marks.kernels` follow.
 */
export function placeReplicas(state: SchedulerState): void {
  const { marks } = state;
  if (marks.claims) {
    marks.claims = false;
    placeWaiting(state);
  }
  for (const id of takeDirtyMarks(marks.kernels)) {
    const session = state.sessions[id]!;
    if (lacksReplicas(session) && session.waitingSince === -1) place(state, session);
  }
}

function lacksReplicas(session: Session): boolean {
  if (session.isAway) return false;
  return session.replicas.some(
    ({ state }, index) => state === 'missing' && !isBeingMoved(session, index),
  );
}

/** Places the kernel's missing replicas. Failing that, queues the kernel or gives up on it. */
function place(state: SchedulerState, session: Session): void {
  if (hasTooManyFailedStarts(state, session)) {
    // Despite repeated start failures, do not stop a kernel that is usable, migrating or running a
    // cell. Its next cell triggers another attempt to place the missing replicas.
    const goesOn =
      canKernelRunCell(session) || session.migrations.length > 0 || hasRunningCell(state, session);
    if (!goesOn) giveUp(state, session, 'rejected-attempts');
    return;
  }
  if (tryPlace(state, session)) return;
  const isFull = state.placementQueue.size >= state.config.placementQueueLimit;
  if (isFull && lacksAllReplicas(session)) {
    // A host that finishes booting ends only the nominations of queued kernels. This kernel is not
    // queued, so its nomination would never end.
    releaseBootingHostClaim(state, session);
    giveUp(state, session, 'rejected-queue-full');
    return;
  }
  enqueueForPlacement(state, session);
}

/** Stops a kernel that cannot be placed. Its waiting cells are rejected; a new cell reopens it. */
function giveUp(state: SchedulerState, session: Session, reason: DelayReason): void {
  session.failedStarts = 0;
  // With the backoff that it has reached, the next cell would wait minutes for the same answer.
  for (const each of session.avoided) each.failures = 0;
  if (session.executed > 0 && state.policy.stateWrite !== 'none') session.checkpointed = true;
  stopKernel(state, session);
  if (session.active === -1) return;
  session.refused = reason;
  markActiveCellDirty(state, session);
}

/**
 * Tries to place the waiting kernels, oldest first. Skips a kernel if another with the same or
 * smaller resource needs found no host in this pass.
 */
function placeWaiting(state: SchedulerState): void {
  const { placementQueue } = state;
  if (placementQueue.size === 0) return;
  reserveForOldest(state);
  // After the set of hosts has changed, a session that reserves GPUs must be assigned a starting
  // host again, even if the loop below skips its placement.
  const renews = state.reserves && state.marks.fleet;
  const refused = new Set<string>();
  // Resource needs (`waitingAs` keys) for which no starting host has room. Cleared when a kernel is
  // placed, because that may free room on a starting host.
  const unmatched = new Set<string>();
  // Needs for which no host is open even to a kernel that may exceed the subscription limit.
  const refusedOverLimit = new Set<string>();
  const smallest: Session[] = [];
  placementQueue.pass((session, isInOverLimitGroup) => {
    if (refused.size === placementQueue.needCount && !renews && !state.marks.round) return 'stop';
    const { waitingAs } = session;
    // Other kernels' failures say nothing about a kernel that has reserved hosts, avoids hosts or
    // may exceed the subscription limit.
    const hasOwnHosts =
      session.reserved.length > 0 || avoidsHosts(session) || hasPartitionedReplica(state, session);
    const isAlone = hasOwnHosts || mayExceedSubscription(state, session);
    if (!isAlone && (refused.has(waitingAs) || smallest.some(isWithin(session)))) {
      refused.add(waitingAs);
      if (renews && session.nominated === -1 && !unmatched.has(waitingAs)) {
        claimRoomOnBootingHost(state, session);
        if (session.nominated === -1) unmatched.add(waitingAs);
      }
    } else if (tryPlace(state, session)) {
      unmatched.clear();
      removeFromPlacementQueue(state, session);
      markActiveCellDirty(state, session);
    } else {
      if (!isAlone || placementQueue.countLike(session) === 1) refused.add(waitingAs);
      if (isAlone && !hasOwnHosts && lacksAllReplicas(session)) refusedOverLimit.add(waitingAs);
      if (!isAlone && state.site === undefined && countVotingReplicas(session) === 0)
        smallest.push(session);
    }
    const isHopeless = (isInOverLimitGroup ? refusedOverLimit : refused).has(waitingAs);
    return isHopeless && !renews ? 'skip-group' : 'next';
  });
}

function lacksAllReplicas({ replicas, migrations }: Session): boolean {
  return migrations.length === 0 && replicas.every(({ state }) => state === 'missing');
}

/**
 * Returns a test for whether `other` needs no more than this session's new kernel. If such a kernel
 * could not be placed, this one cannot be either.
 */
function isWithin(session: Session): (other: Session) => boolean {
  return (other) =>
    fitsIn(other.need, session.need) &&
    other.gpuType === session.gpuType &&
    other.partition === session.partition &&
    other.replicaCount <= session.replicaCount &&
    countVotingReplicas(session) === 0;
}

/** Prevents starvation: after a long wait, reserves hosts with freed room for the oldest kernel. */
function reserveForOldest(state: SchedulerState): void {
  const session = state.placementQueue.oldest()!;
  let lacking = 0;
  for (const replica of session.replicas) if (replica.state === 'missing') lacking++;
  const max = lacking * maxReservedHosts(state, session);
  for (const id of state.marks.hosts) {
    const host = state.hosts[id]!;
    if (session.reserved.length >= max) return;
    if (host.reservedForSession === -1 && couldHoldReplica(state, host, session))
      reserveForSession(state, host, session);
  }
}

/**
 * Places missing replicas: all or none for a new kernel, as many as possible for a running one.
 * Returns false, and asks for more hosts, if any remain missing.
 */
function tryPlace(state: SchedulerState, session: Session): boolean {
  const isNew = countVotingReplicas(session) === 0;
  const placed: number[] = [];
  let lacking = 0;
  session.placements++;
  for (const [index, replica] of session.replicas.entries()) {
    if (replica.state !== 'missing' || isBeingMoved(session, index)) continue;
    const host = hostFor(state, session, index);
    if (host === undefined) {
      lacking++;
    } else {
      assignReplicaToHost(state, session, replica, host);
      placed.push(index);
    }
  }
  // After all its hosts were down, a live kernel goes on with the majority that has returned.
  const resumes =
    state.site !== undefined && session.executed > 0 && lacking * 2 < session.replicas.length;
  if (lacking > 0 && isNew && !resumes) {
    for (const index of placed) unassignReplica(state, session, session.replicas[index]!);
    placed.length = 0;
  }
  // Do not count an attempt that placed nothing: the count seeds random choices, which must not
  // depend on how often placement was retried.
  if (placed.length === 0) session.placements--;
  for (const index of placed) {
    const host = state.hosts[session.replicas[index]!.host]!;
    const attempt = session.placements * 8 + index;
    session.replicas[index]!.container = startReplica(state, host, session, index, -1, attempt);
  }
  if (lacking === 0) return true;
  if (state.reserves) claimRoomOnBootingHost(state, session);
  else if (session.replicaCount === 1 || rentsHostsForStandbys(state))
    askForHosts(state, lacking, session.need, session);
  return false;
}

function hostFor(state: SchedulerState, session: Session, replica: number): Host | undefined {
  const accept = (candidate: Host) =>
    admitsReplica(state, candidate, session) &&
    canPlaceWithoutExtraRental(state, candidate, session.replicaCount);
  // Skip the policy's choice if this kernel has failed to start on some hosts, so that `chooseHost`
  // can try those hosts last.
  const chosen =
    session.avoided.length === 0 && askPolicyForReplicaHost(state, session, 'kernel', accept);
  if (chosen) return chosen;
  if (!rentsHostsForStandbys(state) && session.avoided.length === 0) {
    const own = placementFor(state, session, replica, (host) => !!host.isOwn && accept(host));
    if (own !== undefined) return own;
  }
  // Give a new kernel one replica that can run its cells without taking the idle buffer host.
  const spares =
    replica === 0 && session.executed === 0 && !state.reserves && wouldDepleteBuffer(state);
  const hasRoom = (host: Host) =>
    hasBusyGpus(host) && fitsIn(session.need, host.idle) && accept(host);
  const busy = spares ? placementFor(state, session, replica, hasRoom) : undefined;
  return busy ?? placementFor(state, session, replica, accept);
}

function placementFor(
  state: SchedulerState,
  session: Session,
  replica: number,
  accept: (host: Host) => boolean,
): Host | undefined {
  return chooseHost(state, session, {
    query: {
      need: state.reserves ? session.need : null,
      accept,
      claim: session.need.gpuMillis,
      maxClaimed: state.reserves ? Number.POSITIVE_INFINITY : maxSubscriptionRatio(state, session),
    },
    commits: state.reserves,
    gpuMillis: session.need.gpuMillis,
    session: session.id,
    replica,
    attempt: session.placements,
  });
}

/**
 * Starts a container for a replica and returns the container's id. `cell` is the cell that waits
 * for the replica, or -1. The simulator derives the random start time from `cell` and `attempt`.
 */
export function startReplica(
  state: SchedulerState,
  host: Host,
  session: Session,
  replica: number,
  cell: number,
  attempt: number,
): number {
  const { container, start } = obtainContainer(state, host, session.id, 'replica');
  container.replica = replica;
  addContainerToHost(state, host, container);
  startContainer(state, container, start, cell, attempt);
  return container.id;
}
