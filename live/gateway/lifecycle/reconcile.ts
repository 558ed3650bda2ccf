import type { LifeEffect } from './events.ts';
import type { Kernel, Replica, View } from './life.ts';
import { wanted } from './wanted.ts';

/** How long a process that is starting or ending may hold up others, in case it hangs. */
const GRACE_MS = 5_000;

/** Returns the next effects that move a kernel towards its desired state. */
export function reconcile(kernel: Kernel, view: View): LifeEffect[] {
  for (const replica of kernel.members.values())
    replica.rest.isCold ||= !kernel.visits && hasEndedLate(replica, view);
  switch (wanted(kernel, view)) {
    case 'all':
      return wakeOthers(kernel, view);
    case 'front':
      return restAll(kernel, view, kernel.front());
    case 'no-process':
      return restAll(kernel, view);
    case 'archived':
      return archive(kernel, view);
    case 'deleted':
      return [{ kind: 'delete' }];
    case 'unchanged':
      return [];
  }
}

/** Whether a process has come to rest after the gateway had stopped waiting for that. */
function hasEndedLate({ position, ready, rest }: Replica, { now }: View): boolean {
  return position?.process === 'resting' && !ready && rest.wokenAt < now - GRACE_MS;
}

/**
 * Starts one process of a kernel that has none, unless one is starting already. Prefers a host with
 * free GPUs, and the last executor among those. Starts all when no host has GPUs free.
 */
export function wakeFirst(kernel: Kernel, view: View): LifeEffect[] {
  if (!kernel.reachable(view.isHeard).every(({ rest }) => rest.isCold)) return [];
  const cold = wakeable(kernel, view);
  // A message needs no GPU, and only the executor brings its effects into the log.
  const hasRoom = ({ host }: Replica): boolean =>
    kernel.cells.size === 0 || view.idleGpuMillis(host) >= kernel.meta.need.gpuMillis;
  const found = [...cold.filter(({ member }) => member === kernel.executor), ...cold].find(hasRoom);
  return (found === undefined ? cold : [found]).map((replica) => wake(replica, view));
}

/**
 * Starts the other processes once the first is up, since a cell may need their GPUs or lose its
 * executor. Also starts them when the first takes long: its host may be in trouble.
 */
function wakeOthers(kernel: Kernel, view: View): LifeEffect[] {
  const isComing = ({ ready, rest }: Replica): boolean =>
    !rest.isCold && !ready && rest.wokenAt > view.now - GRACE_MS;
  if (kernel.reachable(view.isHeard).some(isComing)) return [];
  return wakeable(kernel, view).map((replica) => wake(replica, view));
}

/** While the executor's process ends, a cell on a standby would void its last changes. */
function wakeable(kernel: Kernel, { isHeard }: View): Replica[] {
  const all = kernel.reachable(isHeard);
  const ending = all.filter(({ member }) => kernel.isFallingAsleep && member === kernel.executor);
  return (ending.length > 0 ? ending : all).filter(({ rest }) => rest.isCold);
}

function wake(replica: Replica, { now }: View): LifeEffect {
  replica.rest.isCold = false;
  replica.rest.wokenAt = now;
  return { kind: 'wake', replica };
}

/**
 * Ends the processes of a kernel, all together or at a later tick. Python works hard while it ends:
 * a hundred processes at once starve their agent until its host counts as lost.
 */
function restAll(kernel: Kernel, view: View, except?: Replica): LifeEffect[] {
  const { life, isKept } = kernel;
  const { now, limits } = view;
  if ((!isKept && now < life.sleepAgainAt) || view.isMigrating()) return [];
  const warm = kernel
    .reachable(view.isHeard)
    .filter((each) => each !== except && each.ready && !each.rest.isCold && !each.leaving);
  // A process that hangs must not keep others awake, and a user who has asked does not wait.
  const isAsked = isKept || life.sleep !== 'when-idle';
  const hasRoom = ({ host }: Replica): boolean =>
    view.endingOn(host, now - GRACE_MS) < limits.sleepsAtOnce;
  if (!isAsked && !warm.every(hasRoom)) return [];
  const force = isKept || kernel.holds !== '' || life.sleep === 'forced';
  return warm.map((replica) => {
    replica.ready = false;
    replica.rest.isCold = true;
    replica.rest.endingSince = now;
    return { kind: 'rest', replica, force };
  });
}

/** Has the leader save the kernel and read it back. The logs stay until that has succeeded. */
function archive(kernel: Kernel, { now, isHeard }: View): LifeEffect[] {
  const { life } = kernel;
  const replicas = [...kernel.members.values()];
  if (life.log.is !== 'on-hosts' || now < life.archiveAgainAt) return [];
  if (kernel.isFallingAsleep || life.annotation !== 'logged') return [];
  // A host that is away would come back with a log that is of no use any more.
  if (!replicas.every(({ host, joined }) => joined && isHeard(host))) return [];
  const op = ++life.lastOp;
  life.log = { is: 'archiving', op };
  const replica = replicas.find(({ position }) => position?.role === 'leader') ?? replicas[0]!;
  return [{ kind: 'save', replica, op }];
}
