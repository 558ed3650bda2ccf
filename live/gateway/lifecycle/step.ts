import type { Annotation } from '../../log/entries.ts';
import type { LifeEffect, LifeEvent } from './events.ts';
import type { Kernel, View } from './life.ts';
import { reconcile, wakeFirst } from './reconcile.ts';
import { isListed, isWorthKeeping } from './status.ts';

type Of<Kind extends LifeEvent['kind']> = Extract<LifeEvent, { kind: Kind }>;

/**
 * Decides about a kernel's hibernation, archiving, retention, restart and names. It changes the
 * kernel and returns what has to be done, without I/O or a clock.
 */
export function step(kernel: Kernel, event: LifeEvent, view: View): LifeEffect[] {
  if (kernel.isOver) return [];
  const { life } = kernel;
  switch (event.kind) {
    case 'tick':
      return tick(kernel, view);
    case 'needed':
      return needed(kernel, view);
    case 'sleep-asked':
      life.sleep = event.force ? 'forced' : 'asked';
      life.sleepAgainAt = 0;
      return reconcile(kernel, view);
    case 'rest-ended':
      return restEnded(kernel, event, view);
    case 'wake-failed':
      event.replica.rest.isCold = true;
      return [];
    case 'read-back':
    case 'listed':
    case 'archiving-failed':
      return archiving(kernel, event, view);
    case 'restored':
      life.log = { is: 'on-hosts' };
      life.beginsEmpty = false;
      return annotate(kernel);
    case 'shut-down':
      return shutDown(kernel, event, view);
    case 'annotated':
      return annotated(kernel, event.fields);
    case 'annotation-ended':
      life.annotation = life.annotation === 'proposed' ? 'logged' : 'due';
      return annotate(kernel);
    case 'annotation-applied':
      if (life.annotation === 'logged') kernel.meta = event.meta;
      return [];
    case 'restart-asked':
      return restart(kernel, view);
    case 'reset-committed':
      if (life.restart?.epoch === event.epoch) life.restart.until = view.now + view.limits.startMs;
      return [];
    case 'reset-applied':
      if (life.restart === undefined || event.epoch < life.restart.epoch) return [];
      life.restart.isApplied = true;
      // A visiting kernel has no process to wait for.
      return kernel.visits ? restarted(kernel) : [];
    case 'process-ready':
      return life.restart?.isApplied === true ? restarted(kernel) : [];
    case 'state-died':
      life.restart = { epoch: kernel.epoch, isApplied: true, until: Number.POSITIVE_INFINITY };
      return [{ kind: 'tell-state', state: 'died' }];
  }
}

function tick(kernel: Kernel, view: View): LifeEffect[] {
  const { life, isKept, links } = kernel;
  if (links.size > 0 && !isKept) kernel.lastOpenMs = view.dateMs;
  const effects = annotate(kernel);
  if (life.restart !== undefined && view.now > life.restart.until)
    effects.push(...restarted(kernel));
  // No host would take the RESET of a visiting kernel before its next cell.
  if (life.restart !== undefined && kernel.visits && life.log.is === 'lost')
    effects.push(...beginEmpty(kernel));
  // The gateway before this one has shut the kernel down, and ended before its cells did.
  if (isKept && (kernel.running !== undefined || kernel.waiting().length > 0))
    effects.push({ kind: 'dismiss' });
  return [...effects, ...reconcile(kernel, view)];
}

function needed(kernel: Kernel, view: View): LifeEffect[] {
  const { life } = kernel;
  life.sleep = 'when-idle';
  kernel.lastActivityMs = view.dateMs;
  // The save under way would lack what the kernel does from now on.
  if (life.log.is === 'archiving') life.log = { is: 'on-hosts' };
  if (kernel.visits || kernel.front() !== undefined) return [];
  const effects: LifeEffect[] =
    life.log.is === 'archived' ? [{ kind: 'find-hosts' }] : wakeFirst(kernel, view);
  kernel.hasSlept ||= effects.length > 0;
  return effects;
}

function restEnded(kernel: Kernel, event: Of<'rest-ended'>, view: View): LifeEffect[] {
  const { life } = kernel;
  const { rest } = event.replica;
  rest.endingSince = undefined;
  if (event.outcome !== 'ended') rest.isCold = false;
  if (event.outcome !== 'refused') return [];
  if (life.sleep === 'asked') life.sleep = 'when-idle';
  life.sleepAgainAt = view.now + view.limits.sleepAgainMs;
  return [];
}

/** The logs go only after the store's copy was read back and the list names the kernel. */
function archiving(
  kernel: Kernel,
  { kind, op }: Of<'read-back' | 'listed' | 'archiving-failed'>,
  { now, limits }: View,
): LifeEffect[] {
  const { life } = kernel;
  if (life.log.is !== 'archiving' || life.log.op !== op) return [];
  if (kind === 'listed') {
    life.log = { is: 'archived' };
    return [{ kind: 'leave-hosts' }];
  }
  const isUnchanged = kernel.isAsleep && life.annotation === 'logged';
  if (kind === 'read-back' && isUnchanged) return [{ kind: 'list', op }];
  life.log = { is: 'on-hosts' };
  if (kind === 'archiving-failed') life.archiveAgainAt = now + limits.archiveAgainMs;
  return [];
}

/**
 * A Jupyter server that ends shuts its kernels down, and people expect their variables afterwards.
 * So a shutdown only hides a kernel at first: its log or the store keeps the variables.
 */
function shutDown(kernel: Kernel, { isFinal }: Of<'shut-down'>, view: View): LifeEffect[] {
  if (isFinal || view.limits.keepDeletedDays === 0 || !isWorthKeeping(kernel))
    return [{ kind: 'delete' }];
  kernel.life.restart = undefined;
  const noted = annotated(kernel, { removedAt: view.dateMs, jupyterSession: '' });
  return [{ kind: 'dismiss' }, ...reconcile(kernel, view), ...noted];
}

function annotated(kernel: Kernel, fields: Annotation): LifeEffect[] {
  const { life } = kernel;
  kernel.meta = { ...kernel.meta, ...fields };
  life.annotation = life.annotation.startsWith('proposed') ? 'proposed-and-due' : 'due';
  return isListed(kernel) ? [{ kind: 'update-list' }] : annotate(kernel);
}

/** One entry at a time carries the newest names, so renames never pile up in an outage. */
function annotate({ life, restoring }: Kernel): LifeEffect[] {
  if (life.annotation !== 'due' || restoring) return [];
  life.annotation = 'proposed';
  return [{ kind: 'propose-annotation' }];
}

/** A RESET entry cannot be taken back, so a restart stays pending until its log has a majority. */
function restart(kernel: Kernel, view: View): LifeEffect[] {
  const { life, visits } = kernel;
  const hasLog = visits
    ? kernel.moving || kernel.reachable(view.isUp).length > 0
    : !kernel.restoring;
  const told: LifeEffect = { kind: 'tell-state', state: 'restarting' };
  if (hasLog) {
    const epoch = ++kernel.epoch;
    life.restart = { epoch, isApplied: false, until: Number.POSITIVE_INFINITY };
    return [told, ...needed(kernel, view), { kind: 'propose-reset', epoch }];
  }
  return [told, { kind: 'withdraw-cells' }, ...beginEmpty(kernel)];
}

function beginEmpty(kernel: Kernel): LifeEffect[] {
  kernel.life.beginsEmpty = kernel.created;
  kernel.count = 0;
  kernel.stateBytes = 0;
  kernel.lastFailure = '';
  const listed: LifeEffect[] = isListed(kernel) ? [{ kind: 'update-list' }] : [];
  return [...restarted(kernel), ...listed];
}

function restarted({ life }: Kernel): LifeEffect[] {
  life.restart = undefined;
  return [{ kind: 'tell-state' }];
}
