import type { LiveKernel } from '../kernel.ts';
import type { PendingMemberChange, ReplicaRecord } from '../lifecycle-state.ts';
import { type LifecycleContext, notifyScheduler, requestFromHost } from './context.ts';
import type { LifecycleEventOf } from './events.ts';
import { lossOfMove } from './hibernation-checks.ts';
import { recordLoss } from './metadata.ts';
import { awaitsThirdVoter } from './replica-count.ts';
import {
  discardReplica,
  otherReplicas,
  releaseContainer,
  reportReplicaReadiness,
  resumeWaitingWork,
} from './replica-records.ts';
import { mustKeepProcess, requestVerification } from './saved-state-verification.ts';

/**
 * Raft membership changes, one at a time per kernel. A replica that the scheduler has dropped stays
 * in the group until another replaces it, so that a host that comes back can resume.
 */

const RETRY_MS = 500;

/** Queues the addition of a replica to the kernel's Raft group. */
export function queueReplicaAddition({ kernel }: LifecycleContext, add: ReplicaRecord): void {
  kernel.life.changes.push({ add, remove: undefined, attempts: 0, isBusy: false });
}

/** Queues the removal of a replica from the kernel's Raft group. */
export function queueReplicaRemoval(
  { kernel: { life } }: LifecycleContext,
  remove: ReplicaRecord,
): void {
  if (life.changes.some((each) => each.add === undefined && each.remove === remove)) return;
  life.changes.push({ remove, attempts: 0, isBusy: false });
}

/**
 * Removes surplus replicas, which a host loss or gateway restart during a migration leaves behind.
 * Those without a log go first, because the group may need the others' votes.
 */
export function removeSurplusReplicas(context: LifecycleContext): void {
  const { members, meta, isPerCell } = context.kernel;
  if (isPerCell) return;
  const unplaced = [...members.values()].filter(({ container }) => container === -1);
  const used = [...members.values()].filter(({ joined, container }) => joined && container !== -1);
  const surplus = Math.max(0, used.length + unplaced.length - meta.replicas);
  unplaced.sort((a, b) => Number(a.joined) - Number(b.joined));
  for (const replica of unplaced.slice(0, surplus)) queueReplicaRemoval(context, replica);
}

/** Whether this replica is the target of a migration in the scheduler. */
export function isMigrationTarget(
  { kernel, view }: LifecycleContext,
  { container }: ReplicaRecord,
): boolean {
  const { migrations = [] } = view.core.sessions[kernel.session] ?? {};
  return migrations.some((migration) => migration.container === container);
}

/** Sends the oldest membership change that is still needed to a host. */
export function sendNextMemberChange(context: LifecycleContext): void {
  const { kernel, view, effects } = context;
  const { changes, isFrozen } = kernel.life;
  while (changes[0]?.isBusy === false && !isWanted(context, changes[0])) {
    const { remove } = changes.shift()!;
    if (remove !== undefined) remove.leaving = false;
  }
  const [change] = changes;
  if (change === undefined || change.isBusy || isFrozen || kernel.restoring) return;
  const { add } = change;
  if (add !== undefined && !isMigrationTarget(context, add) && awaitsThirdVoter(kernel)) return;
  // A kernel's only log is removed by a later change, once its successor is ready.
  const swaps = add !== undefined && !kernel.hasOneLog && !isMigrationTarget(context, add);
  if (swaps && change.remove?.leaving !== true) change.remove = replacedBy(context, add);
  const { remove } = change;
  const voters = votersToAsk(context, remove);
  const asked = voters[change.attempts++ % voters.length];
  change.isBusy = true;
  if (asked === undefined) {
    effects.push({ kind: 'wait', ms: RETRY_MS, outcome: { kind: 'change-due', change } });
    return;
  }
  if (add !== undefined) add.mayVote = true;
  if (remove !== undefined) remove.leaving = true;
  const request = {
    t: 'change-members' as const,
    kernel: kernel.id,
    ...(add && { add: { member: add.member, host: add.host } }),
    ...(remove && { remove: remove.member }),
  };
  requestFromHost(context, asked.host, request, { kind: 'changed', change }, view.limits.changeMs);
}

/** The member whose place `add` takes. A group that is still growing needs all of its voters. */
function replacedBy(context: LifecycleContext, add: ReplicaRecord): ReplicaRecord | undefined {
  const others = otherReplicas(context, add);
  const isFull = others.filter(({ joined }) => joined).length >= context.kernel.meta.replicas;
  return others.find(({ container, joined }) => container === -1 && (isFull || !joined));
}

function isWanted(context: LifecycleContext, { add, remove }: PendingMemberChange): boolean {
  const { members } = context.kernel;
  if (add !== undefined) return members.has(add.member) && add.container !== -1 && !add.joined;
  const isLast = remove!.joined && !otherReplicas(context, remove!).some(({ joined }) => joined);
  return members.has(remove!.member) && remove!.container === -1 && !isLast;
}

/**
 * The replicas that can be asked for a Raft membership change, leader first. A leader is included
 * even if the gateway has not heard yet that it joined. The replica to be removed is included only
 * if it leads, because no other replica can make the change then.
 */
function votersToAsk(
  { kernel, view }: LifecycleContext,
  remove: ReplicaRecord | undefined,
): ReplicaRecord[] {
  const leads = ({ position }: ReplicaRecord): boolean => position?.role === 'leader';
  const rank = (each: ReplicaRecord): number =>
    view.isHeard(each.host) ? Number(!leads(each)) : 2;
  return [...kernel.members.values()]
    .filter((each) => !each.givenUp && view.isUp(each.host))
    .filter((each) => leads(each) || (each.joined && each !== remove))
    .sort((a, b) => rank(a) - rank(b) || a.member - b.member);
}

/** Handles the result of a Raft membership change, and schedules a retry if it failed. */
export function handleMemberChangeResult(
  context: LifecycleContext,
  { change, error }: LifecycleEventOf<'changed'>,
): void {
  const { kernel, effects } = context;
  if (error !== undefined) {
    effects.push({ kind: 'wait', ms: RETRY_MS, outcome: { kind: 'change-due', change } });
    return;
  }
  kernel.life.changes.shift();
  const { add, remove } = change;
  if (remove !== undefined) discardReplica(context, remove);
  if (add === undefined || !kernel.members.has(add.member)) return;
  add.joined = true;
  if (add.catchUp === undefined) reportReplicaReadiness(context, add);
  else {
    if (add.ready) resumeWaitingWork(context, add);
    awaitFiles(kernel, add);
  }
  if (add.ready) removeSurplusReplicas(context);
}

/** Adds a migration's target to the group. The scheduler waits until it has caught up. */
export function addMigrationTarget(context: LifecycleContext, replica: ReplicaRecord): void {
  replica.catchUp = { container: replica.container, at: context.coreMs };
  if (replica.joined) awaitFiles(context.kernel, replica);
  else queueReplicaAddition(context, replica);
}

/**
 * In the migration of a single-replica kernel, the source has the only copy of the kernel's files.
 * So the target counts as ready only once it has caught up with the Raft log.
 */
function awaitFiles({ meta, cellQueue: { heardIndex } }: LiveKernel, replica: ReplicaRecord): void {
  if (meta.replicas === 1) Object.assign(replica, { readyFrom: heardIndex, ready: false });
}

/**
 * The replica whose process has the original variables, if a migration replaces it with `replica`.
 * The scheduler ends that process as soon as it hears that `replica` has joined.
 */
function replacedOriginal(
  context: LifecycleContext,
  replica: ReplicaRecord,
): ReplicaRecord | undefined {
  const { replicaWithOriginals: original } = context.kernel;
  return replaces(context, replica, original) ? original : undefined;
}

/** Whether a migration moves `source` to `target`. */
function replaces(
  { kernel, view }: LifecycleContext,
  target: ReplicaRecord,
  source: ReplicaRecord | undefined,
): boolean {
  const { migrations = [], replicas = [] } = view.core.sessions[kernel.session] ?? {};
  const move = migrations.find(({ container }) => container === target.container);
  return move !== undefined && replicas[move.replica]?.container === source?.container;
}

/**
 * Whether finishing the migration to `target` would stop a replica that runs a cell. The scheduler
 * may begin a migration before it learns of a cell that an earlier gateway started.
 */
function wouldEndRun(context: LifecycleContext, target: ReplicaRecord): boolean {
  const { running, members } = context.kernel;
  const executor = running?.state === 'running' ? members.get(running.executor) : undefined;
  return executor !== undefined && executor.container !== -1 && replaces(context, target, executor);
}

/**
 * Tells the scheduler that a migration's target replica has joined, once that replica is a Raft
 * voter and its process is ready. If it replaces the process with the original variables, first
 * checks that their saved copies load.
 */
export function reportMigrationTargetJoined(context: LifecycleContext): void {
  for (const replica of context.kernel.members.values()) {
    const { catchUp, container, joined, ready } = replica;
    if (catchUp === undefined || (catchUp.container === container && !(joined && ready))) continue;
    if (wouldEndRun(context, replica)) continue;
    const original =
      catchUp.container === container ? replacedOriginal(context, replica) : undefined;
    if (original !== undefined && catchUp.verification !== 'answered') {
      if (catchUp.verification === undefined) requestVerification(context, original, replica);
      catchUp.verification = 'asked';
      continue;
    }
    replica.catchUp = undefined;
    if (catchUp.container !== container) continue;
    // A move begins when a cell ends, which can be before the agent reports what the cell has left.
    if (original !== undefined && mustKeepProcess(context.kernel, context.view.core)) {
      context.kernel.life.lastFailure = `the kernel must keep its process: ${context.kernel.unsavedStateText || context.kernel.saving.reason}`;
      releaseContainer(context, replica);
      queueReplicaRemoval(context, replica);
      continue;
    }
    const loss = lossOfMove(context.kernel);
    if (loss !== undefined) recordLoss(context, loss);
    const migrationMs = context.coreMs - catchUp.at;
    notifyScheduler(context, { kind: 'replica-joined', container, migrationMs, stateReadMs: 0 });
    removeSurplusReplicas(context);
  }
}
