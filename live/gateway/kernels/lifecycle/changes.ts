import type { LiveKernel } from '../kernel.ts';
import type { Change, Member } from '../life.ts';
import { ask, type Context, notifyCore } from './context.ts';
import type { Of } from './events.ts';
import { announce, leave, loseContainer, othersOf, use } from './replica.ts';
import { awaitsThirdVoter } from './resizing.ts';
import { newProcessNotice } from './status.ts';
import { askToVerify, mustKeepProcess } from './verification.ts';

/**
 * Raft membership changes, one at a time per kernel. A replica that the scheduler has dropped stays
 * in the group until another replaces it, so that a host that comes back can resume.
 */

const RETRY_MS = 500;

/** Queues the addition of a replica to the kernel's Raft group. */
export function admit({ kernel }: Context, add: Member): void {
  kernel.life.changes.push({ add, remove: undefined, attempts: 0, isBusy: false });
}

/** Queues the removal of a replica from the kernel's Raft group. */
export function dismiss({ kernel: { life } }: Context, remove: Member): void {
  if (life.changes.some((each) => each.add === undefined && each.remove === remove)) return;
  life.changes.push({ remove, attempts: 0, isBusy: false });
}

/**
 * Removes surplus replicas, which a host loss or gateway restart during a migration leaves behind.
 * Those without a log go first, because the group may need the others' votes.
 */
export function dismissSurplus(context: Context): void {
  const { members, meta, isPerCell } = context.kernel;
  if (isPerCell) return;
  const unplaced = [...members.values()].filter(({ container }) => container === -1);
  const used = [...members.values()].filter(({ joined, container }) => joined && container !== -1);
  const surplus = Math.max(0, used.length + unplaced.length - meta.replicas);
  unplaced.sort((a, b) => Number(a.joined) - Number(b.joined));
  for (const replica of unplaced.slice(0, surplus)) dismiss(context, replica);
}

/** Whether this replica is the target of a migration in the scheduler. */
export function isMove({ kernel, view }: Context, { container }: Member): boolean {
  const { migrations = [] } = view.core.sessions[kernel.session] ?? {};
  return migrations.some((migration) => migration.container === container);
}

/** Sends the oldest membership change that is still needed to a host. */
export function changeMembers(context: Context): void {
  const { kernel, view, effects } = context;
  const { changes, isFrozen } = kernel.life;
  while (changes[0]?.isBusy === false && !isWanted(context, changes[0])) {
    const { remove } = changes.shift()!;
    if (remove !== undefined) remove.leaving = false;
  }
  const [change] = changes;
  if (change === undefined || change.isBusy || isFrozen || kernel.restoring) return;
  const { add } = change;
  if (add !== undefined && !isMove(context, add) && awaitsThirdVoter(kernel)) return;
  // A kernel's only log is removed by a later change, once its successor is ready.
  const swaps = add !== undefined && !kernel.hasOneLog && !isMove(context, add);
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
  ask(context, asked.host, request, { kind: 'changed', change }, view.limits.changeMs);
}

/** The member whose place `add` takes. A group that is still growing needs all of its voters. */
function replacedBy(context: Context, add: Member): Member | undefined {
  const others = othersOf(context, add);
  const isFull = others.filter(({ joined }) => joined).length >= context.kernel.meta.replicas;
  return others.find(({ container, joined }) => container === -1 && (isFull || !joined));
}

function isWanted(context: Context, { add, remove }: Change): boolean {
  const { members } = context.kernel;
  if (add !== undefined) return members.has(add.member) && add.container !== -1 && !add.joined;
  const isLast = remove!.joined && !othersOf(context, remove!).some(({ joined }) => joined);
  return members.has(remove!.member) && remove!.container === -1 && !isLast;
}

/**
 * The replicas that can be asked for a Raft membership change, leader first. A leader is included
 * even if the gateway has not heard yet that it joined. The replica to be removed is included only
 * if it leads, because no other replica can make the change then.
 */
function votersToAsk({ kernel, view }: Context, remove: Member | undefined): Member[] {
  const leads = ({ position }: Member): boolean => position?.role === 'leader';
  const rank = (each: Member): number => (view.isHeard(each.host) ? Number(!leads(each)) : 2);
  return [...kernel.members.values()]
    .filter((each) => !each.givenUp && view.isUp(each.host))
    .filter((each) => leads(each) || (each.joined && each !== remove))
    .sort((a, b) => rank(a) - rank(b) || a.member - b.member);
}

/** Handles the result of a Raft membership change, and schedules a retry if it failed. */
export function changed(context: Context, { change, error }: Of<'changed'>): void {
  const { kernel, effects } = context;
  if (error !== undefined) {
    effects.push({ kind: 'wait', ms: RETRY_MS, outcome: { kind: 'change-due', change } });
    return;
  }
  kernel.life.changes.shift();
  const { add, remove } = change;
  if (remove !== undefined) leave(context, remove);
  if (add === undefined || !kernel.members.has(add.member)) return;
  add.joined = true;
  if (add.catchUp === undefined) announce(context, add);
  else {
    if (add.ready) use(context, add);
    awaitFiles(kernel, add);
  }
  if (add.ready) dismissSurplus(context);
}

/** Adds a migration's target to the group. The scheduler waits until it has caught up. */
export function join(context: Context, replica: Member): void {
  replica.catchUp = { container: replica.container, at: context.coreMs };
  if (replica.joined) awaitFiles(context.kernel, replica);
  else admit(context, replica);
}

/**
 * In the migration of a single-replica kernel, the source has the only copy of the kernel's files.
 * So the target counts as ready only once it has caught up with the Raft log.
 */
function awaitFiles({ meta, line: { heardIndex } }: LiveKernel, replica: Member): void {
  if (meta.replicas === 1) Object.assign(replica, { readyFrom: heardIndex, ready: false });
}

/**
 * The replica whose process has the original variables, if a migration replaces it with `replica`.
 * The scheduler ends that process as soon as it hears that `replica` has joined.
 */
function replacedOriginal(context: Context, replica: Member): Member | undefined {
  const { original } = context.kernel;
  return replaces(context, replica, original) ? original : undefined;
}

/** Whether a migration moves `source` to `target`. */
function replaces({ kernel, view }: Context, target: Member, source: Member | undefined): boolean {
  const { migrations = [], replicas = [] } = view.core.sessions[kernel.session] ?? {};
  const move = migrations.find(({ container }) => container === target.container);
  return move !== undefined && replicas[move.replica]?.container === source?.container;
}

/**
 * Whether finishing the migration to `target` would stop a replica that runs a cell. The scheduler
 * may begin a migration before it learns of a cell that an earlier gateway started.
 */
function wouldEndRun(context: Context, target: Member): boolean {
  const { running, members } = context.kernel;
  const executor = running?.state === 'running' ? members.get(running.executor) : undefined;
  return executor !== undefined && executor.container !== -1 && replaces(context, target, executor);
}

/**
 * Tells the scheduler that a migration's target replica has joined, once that replica is a Raft
 * voter and its process is ready. If it replaces the process with the original variables, first
 * checks that their saved copies load.
 */
export function reportJoined(context: Context): void {
  for (const replica of context.kernel.members.values()) {
    const { catchUp, container, joined, ready } = replica;
    if (catchUp === undefined || (catchUp.container === container && !(joined && ready))) continue;
    if (wouldEndRun(context, replica)) continue;
    const original =
      catchUp.container === container ? replacedOriginal(context, replica) : undefined;
    if (original !== undefined && catchUp.verification !== 'answered') {
      if (catchUp.verification === undefined) askToVerify(context, original, replica);
      catchUp.verification = 'asked';
      continue;
    }
    replica.catchUp = undefined;
    if (catchUp.container !== container) continue;
    // A move begins when a cell ends, which can be before the agent reports what the cell has left.
    if (original !== undefined && mustKeepProcess(context.kernel, context.view.core)) {
      context.kernel.life.lastFailure = `the kernel must keep its process: ${context.kernel.holds || context.kernel.saving.reason}`;
      loseContainer(context, replica);
      dismiss(context, replica);
      continue;
    }
    context.kernel.notices.replace(newProcessNotice(context.kernel, replica.host));
    const migrationMs = context.coreMs - catchUp.at;
    notifyCore(context, { kind: 'replica-joined', container, migrationMs, stateReadMs: 0 });
    dismissSurplus(context);
  }
}
