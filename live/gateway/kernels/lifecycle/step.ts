import { annotationOf, UNFINISHED_FORK } from '../../../log/entries.ts';
import { adoptRun, beginAdoption, endAdoption, recovered, reported } from './adopt.ts';
import { heartbeat, hostLost, missing, noticed, resetApplied } from './agents.ts';
import { annotated, takeLoggedMeta } from './annotation.ts';
import { awaitExecutor, awaitHost, readopt, storeChecked } from './away.ts';
import { changed, changeMembers, join, reportJoined } from './changes.ts';
import { type Context, notifyCore } from './context.ts';
import type { LifeEffect, LifeEvent, Of } from './events.ts';
import { archiving, reconcile, restEnded, wakeFirst } from './reconcile.ts';
import { evict, leave, newReplica } from './replica.ts';
import { resize } from './resizing.ts';
import { beginEmpty, restart, restarted } from './restart.ts';
import { askStore, restoreAsked, restoring } from './restore.ts';
import { shrinkToSite } from './retired.ts';
import { founded, started, startReplicas, stop, woken } from './starts.ts';
import { hasLivingLog, isWorthRetaining } from './status.ts';
import { dropStrandedReplica } from './stranded.ts';
import { verified } from './verification.ts';

const HANDLERS: { [Kind in LifeEvent['kind']]: (context: Context, event: Of<Kind>) => void } = {
  tick,
  needed,
  'sleep-asked': (context, { force }) => {
    context.kernel.life.sleep = force ? 'forced' : 'asked';
    context.kernel.life.sleepAgainAt = 0;
    reconcile(context);
  },
  'memory-needed': ({ kernel }, { host, keepLevel }) => {
    kernel.life.relief = { host, keepLevel };
  },
  'memory-withheld': ({ kernel }, { host }) => kernel.notices.stayedAwake(kernel.holds, host),
  'rest-ended': restEnded,
  verified: (context, event) => {
    verified(context, event);
    reconcile(context);
  },
  woken,
  'read-back': archiving,
  listed: archiving,
  'shut-down': shutDown,
  deleted: (context) => {
    context.kernel.life.isDeleted = true;
    for (const replica of [...context.kernel.members.values()]) leave(context, replica);
  },
  'handed-over': ({ kernel }) => {
    kernel.life.isHandedOver = true;
  },
  granted: ({ kernel }, { refusal }) => {
    kernel.life.refusal = refusal;
  },
  forked: ({ kernel: { life, line } }, { count, report }) => {
    line.continueFrom({ count, executed: count });
    life.report = { ...life.report, ...report };
  },
  annotated: (context, { fields }) => annotated(context, fields),
  'annotation-ended': ({ kernel: { life } }) => {
    life.annotation = life.annotation === 'proposed' ? 'logged' : 'due';
  },
  'restart-asked': (context, { keeps }) => {
    const { kernel } = context;
    restart(context, keeps);
    if (kernel.restarting) needed(context);
    // Evict the replicas, so that no host can bring the old variables back.
    else if (!kernel.isPerCell)
      evict(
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
  founded,
  started,
  stop: (context, { container }) => stop(context, container),
  join: (context, { container }) => {
    const replica = context.kernel.memberOfContainer(container);
    if (replica !== undefined) join(context, replica);
  },
  changed,
  'change-due': (_, { change }) => {
    change.isBusy = false;
  },
  'restore-asked': restoreAsked,
  'old-log-saved': restoring,
  'store-read': restoring,
  'restore-ended': restoring,

  notice: (context, { notice }) => noticed(context, notice),
  applied: (context, { notice: { entry, index } }) => {
    const { kernel } = context;
    const { life } = kernel;
    if (entry.type === 'reset') {
      life.report = { ...life.report, stateBytes: 0 };
      kernel.notices.restarted();
      resetApplied(context, index, entry.epoch);
    }
    if (entry.type === 'create') takeLoggedMeta(context, entry.meta);
  },
  position: heartbeat,
  reconciled: readopt,
  'store-checked': storeChecked,
  'host-expiring': ({ kernel }, { host }) => {
    for (const replica of kernel.members.values())
      if (replica.host === host) replica.isExpiring = true;
  },
  reported,
  missing: (context, { replica, hasNoLog = false }) => {
    replica.hasNoLog = hasNoLog;
    missing(context, replica);
  },
  'host-lost': hostLost,
  'given-up': hostLost,
  'executor-gone': ({ kernel }, { member }) => kernel.members.delete(member),
  'cell-answered': () => undefined,

  'adoption-began': (context, { reports, isUnreported = false }) => {
    context.kernel.life.isUnreported = isUnreported;
    beginAdoption(context, reports);
  },
  'run-adopted': adoptRun,
  'adoption-ended': (context, { reports }) => endAdoption(context, reports),
  'recovery-began': (context, { replica }) => {
    context.kernel.life.isFrozen = true;
    // Register the new member now, or an early heartbeat would get it discarded as unknown.
    newReplica(context, replica.host, -1);
  },
  'recovery-ended': recovered,
};

/**
 * The kernel's state machine, for everything except its cells. A handler records the event, and
 * `settle` then acts on the new state. Changes the kernel and returns effects; does no I/O and
 * reads no clock.
 */
export function step(context: Context, event: LifeEvent): LifeEffect[] {
  const { kernel, effects } = context;
  if (!kernel.isOver)
    (HANDLERS[event.kind] as (context: Context, event: LifeEvent) => void)(context, event);
  else if (kernel.life.isDeleted && (event.kind === 'started' || event.kind === 'store-read'))
    // The host created a replica while the kernel was being deleted.
    effects.push({ kind: 'discard', host: event.replica.host, member: event.replica.member });
  if (!kernel.isOver && effects.at(-1)?.kind !== 'delete') settle(context);
  return effects;
}

function settle(context: Context): void {
  const { kernel, view } = context;
  const { life } = kernel;
  // A kernel with a process per cell has its Raft log on one host only, so the log is available
  // exactly while that host is up.
  if (kernel.isPerCell && kernel.life.created && !kernel.moving)
    life.log = { is: kernel.hasLog(view.isUp) ? 'on-hosts' : 'lost' };
  else if (life.log.is === 'lost' && hasLivingLog(kernel, view)) life.log = { is: 'on-hosts' };
  awaitExecutor(context);
  awaitHost(context);
  reportJoined(context);
  changeMembers(context);
  startReplicas(context);
  askStore(context);
  annotate(context);
}

function tick(context: Context): void {
  const { kernel, effects } = context;
  const { life, isRetained } = kernel;
  const { links } = kernel.audience;
  readopt(context);
  // Resize the kernel only if no effect is pending: the scheduler does not yet know of a replica
  // that `readopt` has restored.
  if (effects.length === 0) resize(context);
  if (effects.length === 0) shrinkToSite(context);
  if (effects.length === 0) dropStrandedReplica(context);
  if (links.size > 0 && !isRetained) kernel.activity.seenOpen(context.dateMs);
  if (life.restart !== undefined && context.now > life.restart.until) restarted(context);
  // A kernel with a process per cell has lost its Raft log during a restart. No host would commit
  // the restart before the next cell, so finish it here.
  if (life.restart !== undefined && kernel.isPerCell && life.log.is === 'lost') beginEmpty(context);
  // The previous gateway shut the kernel down, but exited before it had ended the cells.
  if (isRetained && (kernel.running !== undefined || kernel.waiting().length > 0))
    effects.push({ kind: 'dismiss' });
  if (isInterruptedFork(context)) effects.push({ kind: 'delete' });
  else if (isAbandoned(context)) shutDown(context, { kind: 'shut-down', isFinal: false }, true);
  else reconcile(context);
}

/**
 * Whether this is a fork that an earlier gateway did not finish, and that nobody has used. No
 * notebook can get it. A gateway keeps its own forks claimed while it makes them.
 */
function isInterruptedFork({ kernel, view }: Context): boolean {
  if (kernel.meta.sessionType !== UNFINISHED_FORK || kernel.activity.claimedUntil > 0) return false;
  if (kernel.executor !== 0 || kernel.isNeeded || kernel.audience.links.size > 0) return false;
  // Without a leader, the log may have an entry that finished the fork and is not yet applied.
  return kernel.reachable(view.isUp).some(({ position }) => position?.role === 'leader');
}

/** Whether a kernel whose cells outlived their client has been idle for `keepDetachedMs`. */
function isAbandoned({ kernel, view, dateMs, now }: Context): boolean {
  if (!kernel.isDetached || kernel.isNeeded || kernel.audience.links.size > 0) return false;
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

function needed(context: Context): void {
  const { kernel } = context;
  const { life, session } = kernel;
  life.sleep = 'when-idle';
  life.relief = undefined;
  kernel.activity.used(context.dateMs);
  // Cancel archiving: the saved copy would miss what the kernel does next.
  if (life.log.is === 'archiving') life.log = { is: 'on-hosts' };
  if (life.log.is === 'archived') {
    kernel.notices.slept(kernel.line.count > 0 || !life.beginsEmpty);
    notifyCore(context, { kind: 'kernel-stored', session, on: false });
  } else if (!kernel.isPerCell && kernel.front() === undefined) wakeFirst(context);
}

/**
 * Retains the kernel instead of deleting it, where possible. A Jupyter server shuts its kernels
 * down when it exits, and users may want their variables back afterwards.
 */
function shutDown(
  context: Context,
  { isFinal, loss }: Of<'shut-down'>,
  wasAbandoned = false,
): void {
  const { kernel, view, effects } = context;
  if (isFinal || view.limits.keepDeletedDays === 0 || !isWorthRetaining(kernel)) {
    effects.push({ kind: 'delete' });
    return;
  }
  kernel.life.restart = undefined;
  effects.push({ kind: 'dismiss' });
  annotated(context, {
    removedAt: context.dateMs,
    wasAbandoned,
    detachedAt: 0,
    jupyterSession: '',
    ...(loss && { loss }),
  });
  reconcile(context);
}

/**
 * Proposes the latest metadata, one entry at a time, so that renames do not pile up in an outage.
 */
function annotate({ kernel, effects }: Context): void {
  if (kernel.life.annotation !== 'due' || kernel.restoring) return;
  kernel.life.annotation = 'proposed';
  const entry = annotationOf(kernel.meta);
  effects.push({ kind: 'propose', entry, outcome: { kind: 'annotation-ended' } });
}
