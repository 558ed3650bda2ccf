import type { LiveKernel } from '../kernels/kernel.ts';
import type { Change, Member } from '../kernels/life.ts';
import type { Of } from './events.ts';
import { announce, leave, othersOf, use } from './replica.ts';
import { ask, type Turn, tellCore } from './turn.ts';

/**
 * Changes of a kernel's Raft group, one after the other. A replica that core has forgotten stays in
 * the group until another takes its place, so that a host which comes back can go on where it was.
 */

const RETRY_MS = 500;

export function admit({ kernel }: Turn, add: Member): void {
  kernel.life.changes.push({ add, remove: undefined, attempts: 0, isBusy: false });
}

export function dismiss({ kernel: { life } }: Turn, remove: Member): void {
  if (life.changes.some((each) => each.add === undefined && each.remove === remove)) return;
  life.changes.push({ remove, attempts: 0, isBusy: false });
}

/**
 * A host that is lost, or a gateway that ends, while a replica moves leaves one replica too many.
 * Those without a log go first, since the others may miss their vote.
 */
export function dismissSurplus(turn: Turn): void {
  const { members, meta, visits } = turn.kernel;
  if (visits) return;
  const forgotten = [...members.values()].filter(({ container }) => container === -1);
  const used = [...members.values()].filter(({ joined, container }) => joined && container !== -1);
  const surplus = Math.max(0, used.length + forgotten.length - meta.replicas);
  forgotten.sort((a, b) => Number(a.joined) - Number(b.joined));
  for (const replica of forgotten.slice(0, surplus)) dismiss(turn, replica);
}

/** Whether core is moving a replica of the kernel to where this one is. */
export function isMove({ kernel, view }: Turn, { container }: Member): boolean {
  const { migrations = [] } = view.core.sessions[kernel.session] ?? {};
  return migrations.some((migration) => migration.container === container);
}

/** Asks a host for the oldest change that is still wanted. */
export function changeMembers(turn: Turn): void {
  const { kernel, view, effects } = turn;
  const { changes, isFrozen } = kernel.life;
  while (changes[0]?.isBusy === false && !isWanted(turn, changes[0])) {
    const { remove } = changes.shift()!;
    if (remove !== undefined) remove.leaving = false;
  }
  const [change] = changes;
  if (change === undefined || change.isBusy || isFrozen || kernel.restoring) return;
  const { add } = change;
  if (add !== undefined && change.remove?.leaving !== true && !isMove(turn, add))
    change.remove = othersOf(turn, add).find(({ container }) => container === -1);
  const { remove } = change;
  const voters = votersToAsk(turn, remove);
  const asked = voters[change.attempts++ % voters.length];
  change.isBusy = true;
  if (asked === undefined) {
    effects.push({ kind: 'wait', ms: RETRY_MS, outcome: { kind: 'change-due', change } });
    return;
  }
  if (remove !== undefined) remove.leaving = true;
  const request = {
    t: 'change-members' as const,
    kernel: kernel.id,
    ...(add && { add: { member: add.member, host: add.host } }),
    ...(remove && { remove: remove.member }),
  };
  ask(turn, asked.host, request, { kind: 'changed', change }, view.limits.changeMs);
}

function isWanted(turn: Turn, { add, remove }: Change): boolean {
  const { members } = turn.kernel;
  if (add !== undefined) return members.has(add.member) && add.container !== -1 && !add.joined;
  const isLast = remove!.joined && !othersOf(turn, remove!).some(({ joined }) => joined);
  return members.has(remove!.member) && remove!.container === -1 && !isLast;
}

/**
 * The leader comes first: a new replica may lead before the gateway hears that it was added. The
 * replica that is to go is asked only if it leads, since nobody else can make the change then.
 */
function votersToAsk({ kernel, view }: Turn, remove: Member | undefined): Member[] {
  const leads = ({ position }: Member): boolean => position?.role === 'leader';
  const rank = (each: Member): number => (view.isHeard(each.host) ? Number(!leads(each)) : 2);
  return [...kernel.members.values()]
    .filter((each) => !each.givenUp && view.isUp(each.host))
    .filter((each) => leads(each) || (each.joined && each !== remove))
    .sort((a, b) => rank(a) - rank(b) || a.member - b.member);
}

export function changed(turn: Turn, { change, error }: Of<'changed'>): void {
  const { kernel, effects } = turn;
  if (error !== undefined) {
    effects.push({ kind: 'wait', ms: RETRY_MS, outcome: { kind: 'change-due', change } });
    return;
  }
  kernel.life.changes.shift();
  const { add, remove } = change;
  if (remove !== undefined) leave(turn, remove);
  if (add === undefined || !kernel.members.has(add.member)) return;
  add.joined = true;
  if (add.catchUp === undefined) announce(turn, add);
  else {
    if (add.ready) use(turn, add);
    awaitFiles(kernel, add);
  }
  if (add.ready) dismissSurplus(turn);
}

/** Core waits for a new replica to have the kernel's state. */
export function join(turn: Turn, replica: Member): void {
  replica.catchUp = { container: replica.container, at: turn.coreMs };
  if (replica.joined) awaitFiles(turn.kernel, replica);
  else admit(turn, replica);
}

/** The only replica that goes has the only copy of the kernel's files: they must be here first. */
function awaitFiles({ meta, heardIndex }: LiveKernel, replica: Member): void {
  if (meta.replicas === 1) Object.assign(replica, { readyFrom: heardIndex, ready: false });
}

/** Tells core of the replicas that it waits for, once they vote and run. */
export function reportJoined(turn: Turn): void {
  for (const replica of turn.kernel.members.values()) {
    const { catchUp, container, joined, ready } = replica;
    if (catchUp === undefined || (catchUp.container === container && !(joined && ready))) continue;
    replica.catchUp = undefined;
    if (catchUp.container !== container) continue;
    const migrationMs = turn.coreMs - catchUp.at;
    tellCore(turn, { kind: 'replica-joined', container, migrationMs, stateReadMs: 0 });
    dismissSurplus(turn);
  }
}
