import { caveatsOf } from '../../../../protocol/log/reasons-to-keep-process.ts';
import type { ReplicaRecord } from '../lifecycle-state.ts';
import { replicaStartRequest } from '../replica-start-request.ts';
import { type LifecycleContext, notifyScheduler, requestFromHost } from './context.ts';
import { desiredKernelState } from './desired-state.ts';
import type { LifecycleEventOf } from './events.ts';
import { hibernationCause, isAwakeOnlyByPin } from './hibernation-decision.ts';
import { isMigrationTarget } from './raft-membership.ts';
import { discardReplica, hibernateReplica, timeoutBehindSaveMs } from './replica-records.ts';
import { handleStateReport, requestVerification } from './saved-state-verification.ts';

/** How long a process that is starting or ending may hold up others, in case it hangs. */
const GRACE_MS = 5_000;

/** Starts or stops processes to move a kernel towards the state that `desiredKernelState` returns. */
export function reconcileKernelProcesses(context: LifecycleContext): void {
  const { kernel } = context;
  for (const replica of kernel.members.values())
    replica.rest.isCold ||= !kernel.isPerCell && hasEndedLate(replica, context);
  // A migration to a hibernated replica finishes only once that replica has a process.
  for (const replica of wakeable(context))
    if (isMigrationTarget(context, replica)) wake(context, replica);
  if (delaysDrain(context)) verifyNow(context);
  const goal = desiredKernelState(context);
  if (goal !== 'no-process' && !kernel.isNeeded && isAwakeOnlyByPin(context))
    kernel.notices.stayedAwake(kernel.unsavedStateText);
  if (goal === 'all') wakeOthers(context);
  else if (goal === 'front') restAll(context, kernel.servingReplica());
  else if (goal === 'no-process') hibernate(context);
  else if (goal === 'archived') archive(context);
  else if (goal === 'deleted') context.effects.push({ kind: 'delete' });
}

/**
 * Stops the kernel's processes. First verifies that its saved variables load, while the standbys
 * still run. An idle kernel that fails verification hibernates only after
 * `hibernatePinnedAfterMin`.
 */
function hibernate(context: LifecycleContext): void {
  const { kernel } = context;
  const { life, isUnverified } = kernel;
  const { verification } = kernel.report;
  const isLossy =
    kernel.unsavedStateText !== '' && kernel.servingReplica() !== undefined && !kernel.isRetained;
  if (life.sleep === 'asked' && isLossy) life.sleep = 'when-idle';
  else if (!isUnverified || kernel.isRetained || life.sleep === 'forced') restAll(context);
  else if (verification === 'pending') verifyNow(context);
  else if (life.sleep === 'asked') life.sleep = 'when-idle';
  else restAll(context);
}

function verifyNow(context: LifecycleContext): void {
  const { kernel, view, now } = context;
  if (now < kernel.life.sleepAgainAt) return;
  kernel.life.sleepAgainAt = now + view.limits.restoreMs;
  requestVerification(context, kernel.replicaWithOriginals!);
}

/** A drain waits for verification, which an agent begins by itself only after `verifyIdleMs`. */
function delaysDrain({ kernel, view }: LifecycleContext): boolean {
  if (kernel.report.verification !== 'pending' || kernel.running !== undefined) return false;
  return (
    view.core.hosts[view.numberOf(kernel.replicaWithOriginals?.host ?? '')]?.state === 'draining'
  );
}

/** Whether a process has stopped after the gateway had given up waiting for it. */
function hasEndedLate(
  { position, ready, rest }: ReplicaRecord,
  { now }: LifecycleContext,
): boolean {
  return position?.process === 'resting' && !ready && rest.wokenAt < now - GRACE_MS;
}

/**
 * Starts one process of a kernel that has none, unless one is starting already. Prefers a host with
 * free GPUs, and the last executor among those. Starts all when no host has GPUs free.
 */
export function wakeFirstReplica(context: LifecycleContext): void {
  const { kernel, view } = context;
  if (!kernel.reachable(view.isHeard).every(({ rest }) => rest.isCold)) return;
  const cold = wakeable(context);
  // If only a client message waits, and no cell, any host has room because no GPU is needed. That
  // favours the replica that ran the latest cell, the only one that saves a message's changes to
  // variables.
  const hasRoom = ({ host }: ReplicaRecord): boolean =>
    kernel.cells.size === 0 ||
    (view.core.hosts[view.numberOf(host)]?.idle.gpuMillis ?? -1) >= kernel.meta.need.gpuMillis;
  const found = [...cold.filter(({ member }) => member === kernel.executor), ...cold].find(hasRoom);
  for (const replica of found === undefined ? cold : [found]) wake(context, replica);
  if (cold.length > 0) kernel.notices.slept(true);
}

/**
 * Wakes the kernel's other replicas once the first has a process, since a cell may need their GPUs
 * or lose its replica. Also wakes them if the first is slow: its host may be in trouble.
 */
function wakeOthers(context: LifecycleContext): void {
  const isComing = ({ ready, rest }: ReplicaRecord): boolean =>
    !rest.isCold && !ready && rest.wokenAt > context.now - GRACE_MS;
  if (context.kernel.reachable(context.view.isHeard).some(isComing)) return;
  for (const replica of wakeable(context)) wake(context, replica);
}

/**
 * The hibernated replicas that may be woken. While the replica that ran the latest cell is
 * stopping, only that one may: a cell on another replica would discard its last changes.
 */
function wakeable({ kernel, view }: LifecycleContext): ReplicaRecord[] {
  const all = kernel.reachable(view.isHeard);
  const ending = all.filter(({ member }) => kernel.isFallingAsleep && member === kernel.executor);
  return (ending.length > 0 ? ending : all).filter(({ rest }) => rest.isCold);
}

function wake(context: LifecycleContext, replica: ReplicaRecord): void {
  const { container, pooled = '' } = context.view.prewarmedOn(replica.host) ?? {};
  replica.rest.isCold = false;
  replica.rest.wokenAt = context.now;
  const request = replicaStartRequest(context.kernel, replica, { pooled });
  const outcome = { kind: 'woken', replica, container: replica.container } as const;
  requestFromHost(context, replica.host, request, outcome, timeoutBehindSaveMs(context, replica));
  if (container !== undefined) notifyScheduler(context, { kind: 'prewarmed-taken', container });
}

/**
 * Stops all of a kernel's processes now, or leaves them for a later tick. Python uses much CPU on
 * exit: a hundred exits at once starve the agent until its host is declared lost.
 */
function restAll(context: LifecycleContext, except?: ReplicaRecord): void {
  const { kernel, view, now } = context;
  const { life, isRetained } = kernel;
  const isMigrating = (view.core.sessions[kernel.session]?.migrations.length ?? 0) > 0;
  if ((!isRetained && now < life.sleepAgainAt) || isMigrating) return;
  const warm = kernel
    .reachable(view.isHeard)
    .filter((each) => each !== except && each.ready && !each.rest.isCold && !each.leaving);
  // Limit how many processes a host stops at once. The limit ignores processes that hang, and does
  // not apply to a shutdown or to a requested hibernation.
  const isAsked = isRetained || life.sleep !== 'when-idle';
  const hasRoom = ({ host }: ReplicaRecord): boolean =>
    view.endingOn(host, now - GRACE_MS) < view.limits.sleepsAtOnce;
  if (!isAsked && !warm.every(hasRoom)) return;
  const why = except === undefined ? hibernationCause(context) : undefined;
  if (why !== undefined && warm.length > 0) {
    life.slept = { cause: why.cause, reason: why.reason };
    context.effects.push({
      kind: 'log',
      level: 'info',
      text: `a kernel begins to hibernate, because ${why.reason}`,
    });
  }
  for (const replica of warm) {
    if (replica.rest.endingSince !== undefined) continue;
    replica.rest.isCold = true;
    if (why?.isForced) hibernateReplica(context, replica, true);
    else hibernateReplica(context, replica, false, why?.keepLevel ?? 0);
  }
}

/** Handles the result of a request to stop a replica's process. */
export function handleHibernateResult(
  context: LifecycleContext,
  { replica, error, answer }: LifecycleEventOf<'rest-ended'>,
): void {
  const { kernel, view, now, effects } = context;
  const { life } = kernel;
  replica.rest.endingSince = undefined;
  replica.rest.endedAt = now;
  replica.rest.refusal = error;
  if (error !== undefined || answer) replica.rest.isCold = false;
  if (answer) {
    handleStateReport(context, answer);
    if (life.sleep === 'asked') life.sleep = 'when-idle';
    const text = `a kernel stays awake after all: ${caveatsOf(answer)[0]}`;
    effects.push({ kind: 'log', level: 'info', text });
  }
  if (error === undefined && !answer && replica.member === kernel.executor) life.hibernations++;
  // After a lost link, the host may or may not have ended the process.
  if (error === undefined || error.code === 'link-lost') return;
  if (life.sleep === 'asked') life.sleep = 'when-idle';
  life.sleepAgainAt = now + view.limits.sleepAgainMs;
}

/**
 * Begins archiving: the Raft leader saves the kernel to the store and reads the copy back. The Raft
 * logs stay on the hosts until that succeeds.
 */
function archive({ kernel, view, now, effects }: LifecycleContext): void {
  const { life } = kernel;
  const replicas = [...kernel.members.values()];
  if (life.log.kind !== 'on-hosts' || now < life.archiveAgainAt) return;
  if (kernel.isFallingAsleep || life.annotation !== 'logged') return;
  // Archive only if all replicas' hosts are online: an offline one would return with a stale log.
  if (!replicas.every(({ host, joined }) => joined && view.isHeard(host))) return;
  const op = ++life.lastOp;
  life.log = { kind: 'archiving', op };
  const replica = replicas.find(({ position }) => position?.role === 'leader') ?? replicas[0]!;
  effects.push({ kind: 'save', replica, outcome: { kind: 'read-back', op } });
}

/**
 * Deletes the logs only after the store's copy was read back and the kernel is listed as archived.
 */
export function advanceArchiving(
  context: LifecycleContext,
  { kind, op, error, answer }: LifecycleEventOf<'read-back' | 'listed'>,
) {
  const { kernel, view, effects } = context;
  const { life, session } = kernel;
  if (life.log.kind !== 'archiving' || life.log.op !== op) return;
  const isRead = kind === 'listed' || answer?.checked === 'read-back';
  if (error !== undefined || !isRead) {
    life.log = { kind: 'on-hosts' };
    life.archiveAgainAt = context.now + view.limits.archiveAgainMs;
    const why = 'its agent does not read the copy in the store back. Upgrade the agent';
    effects.push({
      kind: 'log',
      level: 'warn',
      text: `a kernel stays on its hosts: ${error?.message ?? why}`,
    });
  } else if (kind === 'listed') {
    life.log = { kind: 'archived' };
    notifyScheduler(context, { kind: 'kernel-stored', session, on: true });
    for (const replica of [...kernel.members.values()]) discardReplica(context, replica);
    effects.push({
      kind: 'log',
      level: 'info',
      text: 'a kernel that nobody used is in the store only',
    });
  } else if (kernel.isHibernatedOrArchived && life.annotation === 'logged')
    effects.push({ kind: 'list', outcome: { kind: 'listed', op } });
  else life.log = { kind: 'on-hosts' };
}
