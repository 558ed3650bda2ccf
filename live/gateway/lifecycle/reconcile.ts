import type { SaveAnswer } from '../../wire/messages.ts';
import type { Member } from '../kernels/life.ts';
import { startRequest } from '../kernels/wake-request.ts';
import { isMove } from './changes.ts';
import type { Of } from './events.ts';
import { leave, rest } from './replica.ts';
import { ask, type Turn, tellCore } from './turn.ts';
import { wanted } from './wanted.ts';

/** How long a process that is starting or ending may hold up others, in case it hangs. */
const GRACE_MS = 5_000;

/** Moves a kernel towards the processes that it should have. */
export function reconcile(turn: Turn): void {
  const { kernel } = turn;
  for (const replica of kernel.members.values())
    replica.rest.isCold ||= !kernel.visits && hasEndedLate(replica, turn);
  // A move to a replica that sleeps ends only once that replica has a process.
  for (const replica of wakeable(turn)) if (isMove(turn, replica)) wake(turn, replica);
  const goal = wanted(turn);
  if (goal === 'all') wakeOthers(turn);
  else if (goal === 'front') restAll(turn, kernel.front());
  else if (goal === 'no-process') restAll(turn);
  else if (goal === 'archived') archive(turn);
  else if (goal === 'deleted') turn.effects.push({ kind: 'delete' });
}

/** Whether a process has come to rest after the gateway had stopped waiting for that. */
function hasEndedLate({ position, ready, rest }: Member, { now }: Turn): boolean {
  return position?.process === 'resting' && !ready && rest.wokenAt < now - GRACE_MS;
}

/**
 * Starts one process of a kernel that has none, unless one is starting already. Prefers a host with
 * free GPUs, and the last executor among those. Starts all when no host has GPUs free.
 */
export function wakeFirst(turn: Turn): void {
  const { kernel, view } = turn;
  if (!kernel.reachable(view.isHeard).every(({ rest }) => rest.isCold)) return;
  const cold = wakeable(turn);
  // A message needs no GPU, and only the executor brings its effects into the log.
  const hasRoom = ({ host }: Member): boolean =>
    kernel.cells.size === 0 ||
    (view.core.hosts[view.numberOf(host)]?.idle.gpuMillis ?? -1) >= kernel.meta.need.gpuMillis;
  const found = [...cold.filter(({ member }) => member === kernel.executor), ...cold].find(hasRoom);
  for (const replica of found === undefined ? cold : [found]) wake(turn, replica);
  kernel.hasSlept ||= cold.length > 0;
}

/**
 * Starts the other processes once the first is up, since a cell may need their GPUs or lose its
 * executor. Also starts them when the first takes long: its host may be in trouble.
 */
function wakeOthers(turn: Turn): void {
  const isComing = ({ ready, rest }: Member): boolean =>
    !rest.isCold && !ready && rest.wokenAt > turn.now - GRACE_MS;
  if (turn.kernel.reachable(turn.view.isHeard).some(isComing)) return;
  for (const replica of wakeable(turn)) wake(turn, replica);
}

/** While the executor's process ends, a cell on a standby would void its last changes. */
function wakeable({ kernel, view }: Turn): Member[] {
  const all = kernel.reachable(view.isHeard);
  const ending = all.filter(({ member }) => kernel.isFallingAsleep && member === kernel.executor);
  return (ending.length > 0 ? ending : all).filter(({ rest }) => rest.isCold);
}

function wake(turn: Turn, replica: Member): void {
  const { container, pooled = '' } = turn.view.prewarmedOn(replica.host) ?? {};
  replica.rest.isCold = false;
  replica.rest.wokenAt = turn.now;
  const request = startRequest(turn.kernel, replica, { pooled });
  ask(turn, replica.host, request, { kind: 'woken', replica, container: replica.container });
  if (container !== undefined) tellCore(turn, { kind: 'prewarmed-taken', container });
}

/**
 * Ends the processes of a kernel, all together or at a later tick. Python works hard while it ends:
 * a hundred processes at once starve their agent until its host counts as lost.
 */
function restAll(turn: Turn, except?: Member): void {
  const { kernel, view, now } = turn;
  const { life, isKept } = kernel;
  const isMigrating = (view.core.sessions[kernel.session]?.migrations.length ?? 0) > 0;
  if ((!isKept && now < life.sleepAgainAt) || isMigrating) return;
  const warm = kernel
    .reachable(view.isHeard)
    .filter((each) => each !== except && each.ready && !each.rest.isCold && !each.leaving);
  // A process that hangs must not keep others awake, and a user who has asked does not wait.
  const isAsked = isKept || life.sleep !== 'when-idle';
  const hasRoom = ({ host }: Member): boolean =>
    view.endingOn(host, now - GRACE_MS) < view.limits.sleepsAtOnce;
  if (!isAsked && !warm.every(hasRoom)) return;
  const force = isKept || kernel.holds !== '' || life.sleep === 'forced';
  for (const replica of warm) {
    if (replica.rest.endingSince !== undefined) continue;
    replica.rest.isCold = true;
    rest(turn, replica, force);
  }
}

export function restEnded({ kernel, view, now }: Turn, { replica, error }: Of<'rest-ended'>): void {
  const { life } = kernel;
  replica.rest.endingSince = undefined;
  replica.rest.refusal = error;
  if (error !== undefined) replica.rest.isCold = false;
  // After a lost link, the host may or may not have ended the process.
  if (error === undefined || error.code === 'link-lost') return;
  if (life.sleep === 'asked') life.sleep = 'when-idle';
  life.sleepAgainAt = now + view.limits.sleepAgainMs;
}

/** Has the leader save the kernel and read it back. The logs stay until that has succeeded. */
function archive({ kernel, view, now, effects }: Turn): void {
  const { life } = kernel;
  const replicas = [...kernel.members.values()];
  if (life.log.is !== 'on-hosts' || now < life.archiveAgainAt) return;
  if (kernel.isFallingAsleep || life.annotation !== 'logged') return;
  // A host that is away would come back with a log that is of no use any more.
  if (!replicas.every(({ host, joined }) => joined && view.isHeard(host))) return;
  const op = ++life.lastOp;
  life.log = { is: 'archiving', op };
  const replica = replicas.find(({ position }) => position?.role === 'leader') ?? replicas[0]!;
  effects.push({ kind: 'save', replica, outcome: { kind: 'read-back', op } });
}

/** The logs go only after the store's copy was read back and the list names the kernel. */
export function archiving(turn: Turn, { kind, op, error, answer }: Of<'read-back' | 'listed'>) {
  const { kernel, view, effects } = turn;
  const { life, session } = kernel;
  if (life.log.is !== 'archiving' || life.log.op !== op) return;
  const isRead = kind === 'listed' || (answer as SaveAnswer | undefined)?.checked === 'read-back';
  if (error !== undefined || !isRead) {
    life.log = { is: 'on-hosts' };
    life.archiveAgainAt = turn.now + view.limits.archiveAgainMs;
    const why = 'its agent does not read the copy in the store back. Upgrade the agent';
    effects.push({
      kind: 'log',
      level: 'warn',
      text: `a kernel stays on its hosts: ${error?.message ?? why}`,
    });
  } else if (kind === 'listed') {
    life.log = { is: 'archived' };
    tellCore(turn, { kind: 'kernel-stored', session, on: true });
    for (const replica of [...kernel.members.values()]) leave(turn, replica);
    effects.push({
      kind: 'log',
      level: 'info',
      text: 'a kernel that nobody used is in the store only',
    });
  } else if (kernel.isAsleep && life.annotation === 'logged')
    effects.push({ kind: 'list', outcome: { kind: 'listed', op } });
  else life.log = { is: 'on-hosts' };
}
