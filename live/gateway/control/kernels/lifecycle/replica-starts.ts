import type { PendingReplicaStart, ReplicaRecord } from '../lifecycle-state.ts';
import { memberAddresses, replicaStartRequest } from '../replica-start-request.ts';
import { type LifecycleContext, notifyScheduler, requestFromHost } from './context.ts';
import type { LifecycleEventOf } from './events.ts';
import { hasLogOnLiveHost } from './hibernation-checks.ts';
import { isMigrationTarget, queueReplicaAddition, queueReplicaRemoval } from './raft-membership.ts';
import {
  addNewReplica,
  evictReplicas,
  handleHostStartFailure,
  hibernateReplica,
  reportReplicaReadiness,
  resumeWaitingWork,
} from './replica-records.ts';
import { beginRestore } from './restore.ts';

/**
 * Starts replicas in the containers that the scheduler has assigned to the kernel. Does nothing
 * while the kernel is being restored or its Raft membership is uncertain.
 */
export function startReplicas(context: LifecycleContext): void {
  const { kernel, view } = context;
  const { life } = kernel;
  // Start nothing while the Raft membership is uncertain: a host may have a replica that the
  // gateway does not know, and starting another there would remove it.
  if (kernel.life.minority !== undefined || life.awaited !== undefined || life.isFrozen) return;
  if (life.absent !== undefined && !(kernel.hasOneLog && isGone(context))) return;
  if (life.starts.length === 0 || life.log.kind === 'restoring') return;
  life.starts = life.starts.filter(({ container }) => view.holds(kernel, container));
  if (life.starts.length === 0) return;
  if (kernel.isPerCell) startPerCellProcess(context, life.starts[0]!);
  else if (isUnborn(context)) foundLog(context, life.starts.splice(0));
  else if (isGone(context)) beginRestore(context, life.starts.shift()!);
  else life.starts = life.starts.filter((start) => !startOne(context, start));
}

/**
 * Whether the log must be restored from the store: no live host has it, and either the kernel has
 * only one replica, or its logs were archived or abandoned.
 */
function isGone({ kernel, view }: LifecycleContext): boolean {
  return (kernel.restoring || kernel.meta.replicas === 1) && !hasLogOnLiveHost(kernel, view);
}

function isUnborn(context: LifecycleContext): boolean {
  return (
    !context.kernel.life.created || (context.kernel.cellQueue.appliedIndex === 0 && isGone(context))
  );
}

/** Creates a new Raft group with an empty log. */
function foundLog(context: LifecycleContext, starts: readonly PendingReplicaStart[]): void {
  const { kernel } = context;
  if (kernel.life.created && kernel.isPerCell) context.effects.push({ kind: 'log-begun' });
  kernel.life.created = true;
  kernel.life.log = { kind: 'on-hosts' };
  kernel.life.beginsEmpty = false;
  evictReplicas(context, kernel.members.values());
  const replicas = starts.map(({ host, container }) => addNewReplica(context, host, container));
  const founders = replicas.map(({ member, host }) => ({ member, host }));
  for (const [at, replica] of replicas.entries()) {
    Object.assign(replica, { joined: true, founders });
    startInitialMember(context, replica, starts[at]!.pooled, at > 0);
  }
}

/** Asks a host to start one of the Raft group's initial members. The request is idempotent. */
export function startInitialMember(
  context: LifecycleContext,
  replica: ReplicaRecord,
  pooled: string,
  niced: boolean,
): void {
  const how = { pooled, niced, members: replica.founders! };
  requestFromHost(context, replica.host, replicaStartRequest(context.kernel, replica, how), {
    kind: 'founded',
    replica,
  });
}

/** Handles the result of starting one of the Raft group's initial members. */
export function handleInitialMemberStart(
  context: LifecycleContext,
  { replica, error }: LifecycleEventOf<'founded'>,
): void {
  const { kernel } = context;
  if (error !== undefined) {
    // The start failed, so assume that no host has a log for this kernel.
    if (kernel.isPerCell) replica.joined = false;
    handleHostStartFailure(context, replica, error);
    return;
  }
  replica.founders = undefined;
  if (!replica.ready) reportReplicaReadiness(context, replica);
  // A process that was ready before a majority of the Raft group existed can be used now.
  const front = kernel.servingReplica();
  if (front !== undefined && !kernel.life.everReady) resumeWaitingWork(context, front);
}

/**
 * Starts a replica. Returns false while the host's old replica is being removed from the group,
 * which may need its vote.
 */
function startOne(
  context: LifecycleContext,
  { container, host, pooled }: PendingReplicaStart,
): boolean {
  const { kernel, effects } = context;
  const old = [...kernel.members.values()].find(
    (each) => each.container === -1 && each.host === host,
  );
  if (old?.joined === true) {
    if (old.leaving) return false;
    // No START is sent to a replica that was given up, until its host has reported it again.
    if (old.givenUp && !old.isMissing) return false;
    // Reuse the host's old replica, which has its log or may yet start: nothing is copied.
    old.container = container;
    if (old.founders === undefined) reportReplicaReadiness(context, old);
    else startInitialMember(context, old, '', true);
    return true;
  }
  // A replica that failed while it joined may be a voter without the gateway knowing.
  const isRemoved = kernel.life.changes.some(({ add, remove }) => !add && remove === old);
  if (isRemoved && (kernel.hasOneLog || old?.mayVote)) return false;
  if (old !== undefined) effects.push({ kind: 'discard', host, member: old.member });
  const replica = addNewReplica(context, host, container);
  const members = [...memberAddresses(kernel), { member: replica.member, host }];
  const how = { pooled, members, joins: true, niced: true };
  requestFromHost(context, host, replicaStartRequest(kernel, replica, how), {
    kind: 'started',
    replica,
  });
  return true;
}

/** A host has started a new replica, which has not joined the group yet. */
export function handleReplicaStarted(
  context: LifecycleContext,
  { replica, error }: LifecycleEventOf<'started'>,
): void {
  const { container } = replica;
  if (error !== undefined) handleHostStartFailure(context, replica, error);
  // If the new replica is a migration's target, tell the scheduler, which then orders it to join
  // the Raft group. The old replica serves until then.
  else if (isMigrationTarget(context, replica))
    notifyScheduler(context, { kind: 'container-started', container, isLogOnly: true });
  else queueReplicaAddition(context, replica);
}

/**
 * Starts the process of a per-cell kernel, which has one only while a cell runs. Between cells the
 * log stays on the last host. A cell there reuses it; elsewhere it is restored from the store.
 */
function startPerCellProcess(context: LifecycleContext, start: PendingReplicaStart): void {
  const { kernel } = context;
  const { life } = kernel;
  const { container, host, pooled } = start;
  const replica = [...kernel.members.values()].find((each) => each.joined && each.host === host);
  // Wait for the previous process to end: until then, the host's reports refer to that one.
  if (life.isWaking || start.isOccupied || replica?.rest.endingSince !== undefined) return;
  life.starts.shift();
  if (isUnborn(context)) foundLog(context, [start]);
  else if (replica === undefined || life.beginsEmpty) beginRestore(context, start);
  else {
    Object.assign(replica, { container, ready: false, startedAt: context.now });
    life.isWaking = true;
    const request = replicaStartRequest(kernel, replica, { pooled });
    requestFromHost(context, host, request, { kind: 'woken', replica, container });
  }
}

/** Handles the result of a request to start the process of an existing replica. */
export function handleWakeResult(
  context: LifecycleContext,
  { replica, container, error }: LifecycleEventOf<'woken'>,
): void {
  context.kernel.life.isWaking = false;
  if (error === undefined) return;
  if (!context.kernel.isPerCell) replica.rest.isCold = true;
  else if (replica.container === container) handleHostStartFailure(context, replica, error);
}

/** The scheduler has stopped the container. */
export function handleStopByScheduler(context: LifecycleContext, container: number): void {
  const { kernel, view } = context;
  kernel.life.runs.delete(container);
  kernel.life.starts = kernel.life.starts.filter((start) => start.container !== container);
  for (const replica of kernel.members.values()) {
    if (replica.container !== container) continue;
    replica.container = -1;
    if (kernel.isPerCell && replica.joined) hibernateReplica(context, replica);
    // If the scheduler has taken the whole kernel off its hosts, keep the replicas, because they
    // are the kernel's only copies.
    if (!kernel.isPerCell && view.core.sessions[kernel.session]?.kernel === 'placed')
      queueReplicaRemoval(context, replica);
  }
}
