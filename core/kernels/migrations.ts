import type { MoveRequested } from '../events.ts';
import { stopContainer } from '../hosts/containers.ts';
import { cancelDrain } from '../hosts/lifecycle.ts';
import { admitsReplica, hasPartitionedReplica } from '../hosts/replica-admission.ts';
import { maxSubscriptionRatio } from '../hosts/subscription-ratio.ts';
import { askPolicyForReplicaHost } from '../policy-calls/policy-hooks.ts';
import { markHostDirty, markKernelDirty, markPlacementQueueDirty } from '../state/dirty-marks.ts';
import { CELL_STEP_INDEX, type Execution, enterStep } from '../state/execution.ts';
import type { Host } from '../state/host.ts';
import { mustStayOnReplica } from '../state/replica-pinning.ts';
import { addSubscription, removeSubscription } from '../state/resource-ledger.ts';
import {
  countVotingReplicas,
  isBeingMoved,
  type Migration,
  type Session,
} from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { activeCell, markActiveCellDirty } from './kernel-and-replica-updates.ts';
import { startReplica } from './place-replicas.ts';

/**
 * Moving one replica to another host: start a container there, let it join the kernel, then drop
 * the old replica. The old one serves until the new one has joined, so a failure at any step leaves
 * the kernel as it was.
 */

/** Starts a container on the target, which takes the replica's place once it has joined. */
export function startMigration(
  state: SchedulerState,
  session: Session,
  replica: number,
  target: Host,
  execution: Execution | null,
): void {
  addSubscription(state, target, session.need);
  session.placements++;
  const [cell, attempt] =
    execution === null
      ? [-1, session.placements * 8 + replica]
      : [execution.cell, execution.attempt + execution.suspensions];
  session.migrations.push({
    replica,
    container: startReplica(state, target, session, replica, cell, attempt),
    host: target.id,
    execution: execution === null ? -1 : execution.slot,
  });
}

export function migrationOf(session: Session, container: number): Migration | undefined {
  return session.migrations.find((migration) => migration.container === container);
}

function executionOf(state: SchedulerState, migration: Migration): Execution | null {
  return migration.execution === -1 ? null : state.executions.slots[migration.execution]!;
}

/**
 * Handles the start of a migration's new container: emits the effect that makes it join the kernel.
 */
export function handleMigrationStarted(
  state: SchedulerState,
  session: Session,
  migration: Migration,
): void {
  const execution = executionOf(state, migration);
  if (execution !== null) enterStep(execution, CELL_STEP_INDEX.migration, state.now);
  state.effects.push({
    kind: 'join-replica',
    container: migration.container,
    host: migration.host,
    session: session.id,
    commits: state.policy.replicated,
    readState: session.executed > 0,
    cell: execution === null ? -1 : execution.cell,
    attempt:
      execution === null
        ? session.placements * 8 + migration.replica
        : execution.attempt + execution.suspensions,
  });
}

/**
 * Completes a migration once the new replica has joined: stops the old replica, and lets the cell
 * that waited for the migration start.
 */
export function handleMigrationJoined(
  state: SchedulerState,
  session: Session,
  migration: Migration,
  stateReadMs: number,
): void {
  session.migrations.splice(session.migrations.indexOf(migration), 1);
  const replica = session.replicas[migration.replica]!;
  if (replica.state === 'missing') {
    if (state.policy.replicated) state.totals.standbyReplicas++;
  } else {
    removeSubscription(state, state.hosts[replica.host]!, session.need);
    markPlacementQueueDirty(state);
    markHostDirty(state, replica.host);
    const old = state.containers.get(replica.container);
    if (old !== undefined) stopContainer(state, old);
  }
  replica.container = migration.container;
  replica.host = migration.host;
  replica.state = 'ready';
  if (migration.replica === session.lastReplica) session.lastReplica = -1;
  session.migrated++;
  const execution = executionOf(state, migration);
  if (execution === null) {
    state.totals.drainMigrations++;
  } else {
    state.totals.migrations++;
    execution.container = migration.container;
    execution.replica = migration.replica;
    enterStep(execution, CELL_STEP_INDEX.queue, state.now);
    // The time since the join began was charged to migration; part of it was reading state.
    const from = execution.started ? CELL_STEP_INDEX.suspended : CELL_STEP_INDEX.migration;
    const to = execution.started ? CELL_STEP_INDEX.suspended : CELL_STEP_INDEX.state_read;
    execution.steps[from]! -= stateReadMs;
    execution.steps[to]! += stateReadMs;
  }
  markActiveCellDirty(state, session);
}

/**
 * The target of a migration is lost or never started: the kernel stays as it was. Returns the
 * execution that the move was for, if any.
 */
export function handleMigrationFailed(
  state: SchedulerState,
  session: Session,
  migration: Migration,
): Execution | null {
  session.migrations.splice(session.migrations.indexOf(migration), 1);
  removeSubscription(state, state.hosts[migration.host]!, session.need);
  markPlacementQueueDirty(state);
  state.totals.failedMigrations++;
  const from = session.replicas[migration.replica]!;
  // If the old replica was lost during the migration, the kernel now needs a replacement.
  if (from.state === 'missing') markKernelDirty(state, session.id);
  else if (migration.execution === -1) cancelDrain(state, state.hosts[from.host]!);
  markActiveCellDirty(state, session);
  return executionOf(state, migration);
}

/**
 * The target of a migration that no cell waits for: the policy's choice, or else the least
 * subscribed host that admits the replica.
 */
export function chooseDrainTargetHost(
  state: SchedulerState,
  from: Host,
  session: Session,
  suits?: (host: Host) => boolean,
): Host | undefined {
  const accept = (host: Host) =>
    host.id !== from.id && admitsReplica(state, host, session) && suits?.(host) !== false;
  const claim = session.need.gpuMillis;
  const query = { need: null, accept, claim, maxClaimed: maxSubscriptionRatio(state, session) };
  return (
    askPolicyForReplicaHost(state, session, 'drain', accept) ??
    state.index.find(state.orders['least-subscribed'], query)
  );
}

/**
 * Starts a replica migration that an operator or the policy asked for. Does nothing if the replica
 * cannot move or no suitable host is available.
 */
export function requestMove(
  state: SchedulerState,
  event: Omit<MoveRequested, 'kind' | 'at'>,
): void {
  const session = state.sessions[event.session];
  if (
    session === undefined ||
    whyCannotMoveToHost(state, session, event.replica, event.host) !== ''
  ) {
    return;
  }
  const target = targetOf(state, session, event.replica, event.host)!;
  startMigration(state, session, event.replica, target, null);
}

function targetOf(
  state: SchedulerState,
  session: Session,
  replica: number,
  host: number,
): Host | undefined {
  if (host === -1) {
    return chooseDrainTargetHost(state, state.hosts[session.replicas[replica]!.host]!, session);
  }
  const target = state.hosts[host];
  return target !== undefined && admitsReplica(state, target, session) ? target : undefined;
}

/** Why the replica cannot be moved to any host; '' if it can. */
export function whyReplicaCannotMove(
  state: SchedulerState,
  session: Session,
  replica: number,
): string {
  const moved = session.replicas[replica];
  if (!state.policy.migrates) return `policy ${state.policy.name} never moves a kernel`;
  if (moved === undefined) return 'the kernel has no such replica';
  // A replica without a process, as in a hibernated kernel, can move if a majority of the kernel's
  // replicas still vote in Raft.
  const rests =
    moved.state === 'recovering' && countVotingReplicas(session) * 2 > session.replicas.length;
  if (moved.state !== 'ready' && !rests)
    return `the replica is ${moved.state}, only a ready one is moved`;
  if (session.migrations.length > 0 || isBeingMoved(session, replica)) {
    return 'a replica of this kernel is being moved already';
  }
  if (activeCell(state, session)?.container === moved.container) {
    return 'the replica runs a cell; move it when the cell has ended';
  }
  if (mustStayOnReplica(state, session) && replica === session.lastReplica && !rests)
    return 'a move would lose something that only its process has; `nbos status` names it';
  return '';
}

/** Whether the policy must leave the replica where it is. */
export function mustPolicyLeaveReplica(session: Session, replica: number): boolean {
  return session.stays !== undefined && replica === session.lastReplica;
}

/**
 * A message for the user on why the replica cannot move to `host`, or to any host if `host` is -1.
 * Returns '' if the move is possible.
 */
export function whyCannotMoveToHost(
  state: SchedulerState,
  session: Session,
  replica: number,
  host: number,
): string {
  const stuck = whyReplicaCannotMove(state, session, replica);
  if (stuck !== '') return stuck;
  if (targetOf(state, session, replica, host) !== undefined) return '';
  if (hasPartitionedReplica(state, session) || state.hosts[host]?.isApart)
    return 'the hosts cannot reach each other; `nbos hosts` says more';
  if (host !== -1) return 'the host is not up, holds a replica of this kernel, or is too full';
  const up = state.hosts.filter(({ state: at }) => at === 'up').length;
  return up <= session.replicas.length
    ? `there are ${up} hosts for ${session.replicas.length} replicas, one on each: a move needs another`
    : 'every other host is too full or of another type';
}

/**
 * Whether a replica of the kernel may begin to migrate: not during another migration, and not if
 * the kernel's only replica is on a host that misses heartbeats.
 */
export function canBeginMove(state: SchedulerState, session: Session): boolean {
  if (session.migrations.length > 0) return false;
  return session.replicaCount > 1 || !state.hosts[session.replicas[0]!.host]!.isSuspect;
}
