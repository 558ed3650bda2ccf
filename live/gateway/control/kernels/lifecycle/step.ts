import {
  metaUpdateEntryOf,
  UNFINISHED_FORK_SESSION_TYPE,
} from '../../../../protocol/log/entries.ts';
import {
  adoptRunningCell,
  beginAdoption,
  endAdoption,
  handleLateReport,
  handleRecoveryResult,
} from './adopt.ts';
import {
  handleHostLost,
  handleReplicaHeartbeat,
  handleReplicaNotice,
  handleResetApplied,
  handleUnreportedReplica,
} from './agent-events.ts';
import { type LifecycleContext, notifyScheduler, requestFromHost } from './context.ts';
import type { LifecycleEffect, LifecycleEvent, LifecycleEventOf } from './events.ts';
import { hasLogOnLiveHost, isWorthRetaining } from './hibernation-checks.ts';
import {
  handleStoreCheck,
  readoptReplica,
  updateWaitForLogHost,
  watchAbsentExecutor,
} from './host-outage.ts';
import { reconcileLoggedMetadata, updateMetadata } from './metadata.ts';
import {
  addMigrationTarget,
  handleMemberChangeResult,
  reportMigrationTargetJoined,
  sendNextMemberChange,
} from './raft-membership.ts';
import {
  advanceArchiving,
  handleHibernateResult,
  reconcileKernelProcesses,
  wakeFirstReplica,
} from './reconcile-processes.ts';
import { adjustReplicaCount } from './replica-count.ts';
import { addNewReplica, discardReplica, evictReplicas } from './replica-records.ts';
import {
  handleInitialMemberStart,
  handleReplicaStarted,
  handleStopByScheduler,
  handleWakeResult,
  startReplicas,
} from './replica-starts.ts';
import { beginKernelRestart, finishRestart, restartWithoutLog } from './restart.ts';
import { advanceRestore, handleRestoreRequest, requestRestoreFromStore } from './restore.ts';
import { shrinkToRemainingHosts } from './retired-hosts.ts';
import { handleVerificationResult } from './saved-state-verification.ts';
import { dropStrandedReplica } from './stranded-replica.ts';

const HANDLERS: {
  [Kind in LifecycleEvent['kind']]: (
    context: LifecycleContext,
    event: LifecycleEventOf<Kind>,
  ) => void;
} = {
  tick,
  needed,
  'sleep-asked': (context, { force }) => {
    context.kernel.life.sleep = force ? 'forced' : 'asked';
    context.kernel.life.sleepAgainAt = 0;
    reconcileKernelProcesses(context);
  },
  'sleep-withdrawn': ({ kernel }) => {
    kernel.life.sleep = 'when-idle';
  },
  'memory-needed': ({ kernel }, { host, keepLevel }) => {
    kernel.life.relief = { host, keepLevel };
  },
  'memory-withheld': ({ kernel }, { host }) =>
    kernel.notices.stayedAwake(kernel.unsavedStateText, host),
  'swap-needed': (context, { replica, mb }) => {
    const { id: kernel, activity } = context.kernel;
    replica.pageOut = { mb, usedMs: activity.lastActivityMs };
    const request = { t: 'page-out', kernel, member: replica.member } as const;
    const withinMs = context.view.limits.pageOutMs;
    requestFromHost(context, replica.host, request, { kind: 'paged-out', replica }, withinMs);
  },
  'paged-out': ({ now, effects }, { replica, answer: mb = 0 }) => {
    Object.assign(replica.pageOut!, { mb, endedAt: now });
    effects.push({ kind: 'log', level: 'info', text: `${mb} MB of an idle kernel went to swap` });
  },
  'rest-ended': handleHibernateResult,
  verified: (context, event) => {
    handleVerificationResult(context, event);
    reconcileKernelProcesses(context);
  },
  woken: handleWakeResult,
  'read-back': advanceArchiving,
  listed: advanceArchiving,
  'shut-down': shutDown,
  deleted: (context) => {
    context.kernel.life.isDeleted = true;
    for (const replica of [...context.kernel.members.values()]) discardReplica(context, replica);
  },
  'handed-over': ({ kernel }) => {
    kernel.life.isHandedOver = true;
  },
  granted: ({ kernel }, { refusal }) => {
    kernel.life.refusal = refusal;
  },
  forked: ({ kernel: { life, cellQueue: line } }, { count, report }) => {
    line.continueFrom({ count, executed: count });
    life.report = { ...life.report, ...report };
  },
  annotated: (context, { fields }) => updateMetadata(context, fields),
  'annotation-ended': ({ kernel: { life } }) => {
    life.annotation = life.annotation === 'proposed' ? 'logged' : 'due';
  },
  'restart-asked': (context, { keeps }) => {
    const { kernel } = context;
    if (Object.keys(kernel.meta.untold ?? {}).length > 0) updateMetadata(context, { untold: {} });
    beginKernelRestart(context, keeps);
    if (kernel.restarting) needed(context);
    // Evict the replicas, so that no host can bring the old variables back.
    else if (!kernel.isPerCell)
      evictReplicas(
        context,
        [...kernel.members.values()].filter(({ joined }) => joined),
      );
  },
  'reset-committed': ({ kernel: { life }, view, now }, { epoch }) => {
    if (life.restart?.epoch === epoch) life.restart.until = now + view.limits.startMs;
  },

  start: ({ kernel: { life } }, { starts, run }) => {
    life.starts.push(...starts);
    if (run !== undefined) life.runs.set(run.container, run);
  },
  vacated: (_, { start }) => {
    start.isOccupied = false;
  },
  founded: handleInitialMemberStart,
  started: handleReplicaStarted,
  stop: (context, { container }) => handleStopByScheduler(context, container),
  join: (context, { container }) => {
    const replica = context.kernel.memberOfContainer(container);
    if (replica !== undefined) addMigrationTarget(context, replica);
  },
  changed: handleMemberChangeResult,
  'change-due': (_, { change }) => {
    change.isBusy = false;
  },
  'restore-asked': handleRestoreRequest,
  'old-log-saved': advanceRestore,
  'store-read': advanceRestore,
  'restore-ended': advanceRestore,

  notice: (context, { notice }) => handleReplicaNotice(context, notice),
  applied: (context, { notice: { entry, index } }) => {
    const { kernel } = context;
    const { life } = kernel;
    if (entry.type === 'reset') {
      life.report = { ...life.report, stateBytes: 0 };
      kernel.notices.restarted();
      handleResetApplied(context, index, entry.epoch);
    }
    if (entry.type === 'create') reconcileLoggedMetadata(context, entry.meta);
  },
  position: handleReplicaHeartbeat,
  reconciled: readoptReplica,
  'store-checked': handleStoreCheck,
  'host-expiring': ({ kernel }, { host }) => {
    for (const replica of kernel.members.values())
      if (replica.host === host) replica.isExpiring = true;
  },
  reported: handleLateReport,
  missing: (context, { replica, hasNoLog = false }) => {
    replica.hasNoLog = hasNoLog;
    handleUnreportedReplica(context, replica);
  },
  'host-lost': handleHostLost,
  'given-up': handleHostLost,
  'executor-gone': ({ kernel }, { member }) => kernel.members.delete(member),
  'cell-answered': () => undefined,

  'adoption-began': (context, { reports, isUnreported = false }) => {
    context.kernel.life.isUnreported = isUnreported;
    beginAdoption(context, reports);
  },
  'run-adopted': adoptRunningCell,
  'adoption-ended': (context, { reports }) => endAdoption(context, reports),
  'recovery-began': (context, { replica }) => {
    context.kernel.life.isFrozen = true;
    // Register the new member now, or an early heartbeat would get it discarded as unknown.
    addNewReplica(context, replica.host, -1);
  },
  'recovery-ended': handleRecoveryResult,
};

/**
 * The kernel's state machine, for everything except its cells. A handler records the event, and
 * `settle` then acts on the new state. Changes the kernel and returns effects; does no I/O and
 * reads no clock.
 */
export function stepLifecycle(context: LifecycleContext, event: LifecycleEvent): LifecycleEffect[] {
  const { kernel, effects } = context;
  if (!kernel.isDeletedOrHandedOver)
    (HANDLERS[event.kind] as (context: LifecycleContext, event: LifecycleEvent) => void)(
      context,
      event,
    );
  else if (kernel.life.isDeleted && (event.kind === 'started' || event.kind === 'store-read'))
    // The host created a replica while the kernel was being deleted.
    effects.push({ kind: 'discard', host: event.replica.host, member: event.replica.member });
  if (!kernel.isDeletedOrHandedOver && effects.at(-1)?.kind !== 'delete') settle(context);
  return effects;
}

function settle(context: LifecycleContext): void {
  const { kernel, view } = context;
  const { life } = kernel;
  // A kernel with a process per cell has its Raft log on one host only, so the log is available
  // exactly while that host is up.
  if (kernel.isPerCell && kernel.life.created && !kernel.isRestoreInProgress)
    life.log = { kind: kernel.hasLog(view.isUp) ? 'on-hosts' : 'lost' };
  else if (life.log.kind === 'lost' && hasLogOnLiveHost(kernel, view))
    life.log = { kind: 'on-hosts' };
  watchAbsentExecutor(context);
  updateWaitForLogHost(context);
  reportMigrationTargetJoined(context);
  sendNextMemberChange(context);
  startReplicas(context);
  requestRestoreFromStore(context);
  annotate(context);
}

function tick(context: LifecycleContext): void {
  const { kernel, effects } = context;
  const { life, isRetained } = kernel;
  const { links } = kernel.clients;
  readoptReplica(context);
  // Resize the kernel only if no effect is pending: the scheduler does not yet know of a replica
  // that `readoptReplica` has restored.
  if (effects.length === 0) adjustReplicaCount(context);
  if (effects.length === 0) shrinkToRemainingHosts(context);
  if (effects.length === 0) dropStrandedReplica(context);
  if (links.size > 0 && !isRetained) kernel.activity.seenOpen(context.dateMs);
  if (life.restart !== undefined && context.now > life.restart.until) finishRestart(context);
  // A kernel with a process per cell has lost its Raft log during a restart. No host would commit
  // the restart before the next cell, so finish it here.
  if (life.restart !== undefined && kernel.isPerCell && life.log.kind === 'lost')
    restartWithoutLog(context);
  // The previous gateway shut the kernel down, but exited before it had ended the cells.
  if (isRetained && (kernel.running !== undefined || kernel.waiting().length > 0))
    effects.push({ kind: 'dismiss' });
  if (isInterruptedFork(context)) effects.push({ kind: 'delete' });
  else if (isAbandoned(context)) shutDown(context, { kind: 'shut-down', isFinal: false }, true);
  else reconcileKernelProcesses(context);
}

/**
 * Whether this is a fork that an earlier gateway did not finish, and that nobody has used. No
 * notebook can get it. A gateway keeps its own forks claimed while it makes them.
 */
function isInterruptedFork({ kernel, view }: LifecycleContext): boolean {
  if (kernel.meta.sessionType !== UNFINISHED_FORK_SESSION_TYPE || kernel.activity.claimedUntil > 0)
    return false;
  if (kernel.executor !== 0 || kernel.isNeeded || kernel.clients.links.size > 0) return false;
  // Without a leader, the log may have an entry that finished the fork and is not yet applied.
  return kernel.reachable(view.isUp).some(({ position }) => position?.role === 'leader');
}

/** Whether a kernel whose cells outlived their client has been idle for `keepDetachedMs`. */
function isAbandoned({ kernel, view, dateMs, now }: LifecycleContext): boolean {
  if (!kernel.isDetached || kernel.isNeeded || kernel.clients.links.size > 0) return false;
  if (kernel.meta.jupyterSession !== '' || kernel.life.minority !== undefined) return false;
  // A guest that has asked for the kernel is about to connect.
  if (kernel.activity.claimedUntil > now) return false;
  const usedMs = Math.max(
    kernel.activity.lastActivityMs,
    kernel.activity.lastOpenMs,
    view.startedMs,
  );
  const { keepDetachedMs } = view.limits;
  return keepDetachedMs > 0 && dateMs - usedMs > keepDetachedMs;
}

function needed(context: LifecycleContext): void {
  const { kernel } = context;
  const { life, session } = kernel;
  life.sleep = 'when-idle';
  life.relief = undefined;
  kernel.activity.used(context.dateMs);
  // Cancel archiving: the saved copy would miss what the kernel does next.
  if (life.log.kind === 'archiving') life.log = { kind: 'on-hosts' };
  if (life.log.kind === 'archived') {
    kernel.notices.slept(kernel.cellQueue.count > 0 || !life.beginsEmpty);
    notifyScheduler(context, { kind: 'kernel-stored', session, on: false });
  } else if (!kernel.isPerCell && kernel.servingReplica() === undefined) wakeFirstReplica(context);
}

/**
 * Retains the kernel instead of deleting it, where possible. A Jupyter server shuts its kernels
 * down when it exits, and users may want their variables back afterwards.
 */
function shutDown(
  context: LifecycleContext,
  { isFinal, loss }: LifecycleEventOf<'shut-down'>,
  wasAbandoned = false,
): void {
  const { kernel, view, effects } = context;
  if (isFinal || view.limits.keepDeletedDays === 0 || !isWorthRetaining(kernel)) {
    effects.push({ kind: 'delete' });
    return;
  }
  kernel.life.restart = undefined;
  effects.push({ kind: 'dismiss' });
  updateMetadata(context, {
    removedAt: context.dateMs,
    wasAbandoned,
    detachedAt: 0,
    jupyterSession: '',
    ...(loss && { loss }),
  });
  reconcileKernelProcesses(context);
}

/**
 * Proposes the latest metadata, one entry at a time, so that renames do not pile up in an outage.
 */
function annotate({ kernel, effects }: LifecycleContext): void {
  if (kernel.life.annotation !== 'due' || kernel.restoring) return;
  kernel.life.annotation = 'proposed';
  const entry = metaUpdateEntryOf(kernel.meta);
  effects.push({ kind: 'propose', entry, outcome: { kind: 'annotation-ended' } });
}
