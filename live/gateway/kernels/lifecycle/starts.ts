import type { Member, Start } from '../life.ts';
import { addresses, startRequest } from '../wake-request.ts';
import { admit, dismiss, isMove } from './changes.ts';
import { ask, type Context, notifyCore } from './context.ts';
import type { Of } from './events.ts';
import { announce, evict, newReplica, rest, startFailed, use } from './replica.ts';
import { beginRestore } from './restore.ts';
import { hasLivingLog } from './status.ts';

/**
 * Starts replicas in the containers that the scheduler has assigned to the kernel. Does nothing
 * while the kernel is being restored or its Raft membership is uncertain.
 */
export function startReplicas(context: Context): void {
  const { kernel, view } = context;
  const { life } = kernel;
  // Start nothing while the Raft membership is uncertain: a host may have a replica that the
  // gateway does not know, and starting another there would remove it.
  if (kernel.life.minority !== undefined || life.awaited !== undefined || life.isFrozen) return;
  if (life.absent !== undefined && !(kernel.hasOneLog && isGone(context))) return;
  if (life.starts.length === 0 || life.log.is === 'restoring') return;
  life.starts = life.starts.filter(({ container }) => view.holds(kernel, container));
  if (life.starts.length === 0) return;
  if (kernel.isPerCell) startPerCellProcess(context, life.starts[0]!);
  else if (isUnborn(context)) foundLog(context, life.starts.splice(0));
  else if (isGone(context)) beginRestore(context, life.starts.shift()!);
  else life.starts = life.starts.filter((start) => !startOne(context, start));
}

/**
 * Whether the log must be restored from the store: no live host has it, and either the kernel has
 * only one replica, or its logs were archived or abandoned.
 */
function isGone({ kernel, view }: Context): boolean {
  return (kernel.restoring || kernel.meta.replicas === 1) && !hasLivingLog(kernel, view);
}

function isUnborn(context: Context): boolean {
  return (
    !context.kernel.life.created || (context.kernel.line.appliedIndex === 0 && isGone(context))
  );
}

/** Creates a new Raft group with an empty log. */
function foundLog(context: Context, starts: readonly Start[]): void {
  const { kernel } = context;
  if (kernel.life.created && kernel.isPerCell) context.effects.push({ kind: 'log-begun' });
  kernel.life.created = true;
  kernel.life.log = { is: 'on-hosts' };
  kernel.life.beginsEmpty = false;
  evict(context, kernel.members.values());
  const replicas = starts.map(({ host, container }) => newReplica(context, host, container));
  const founders = replicas.map(({ member, host }) => ({ member, host }));
  for (const [at, replica] of replicas.entries()) {
    Object.assign(replica, { joined: true, founders });
    found(context, replica, starts[at]!.pooled, at > 0);
  }
}

/** Asks a host to start one of the Raft group's initial members. The request is idempotent. */
export function found(context: Context, replica: Member, pooled: string, niced: boolean): void {
  const how = { pooled, niced, members: replica.founders! };
  ask(context, replica.host, startRequest(context.kernel, replica, how), {
    kind: 'founded',
    replica,
  });
}

/** Handles the result of starting one of the Raft group's initial members. */
export function founded(context: Context, { replica, error }: Of<'founded'>): void {
  const { kernel } = context;
  if (error !== undefined) {
    // The start failed, so assume that no host has a log for this kernel.
    if (kernel.isPerCell) replica.joined = false;
    startFailed(context, replica, error);
    return;
  }
  replica.founders = undefined;
  if (!replica.ready) announce(context, replica);
  // A process that was ready before a majority of the Raft group existed can be used now.
  const front = kernel.front();
  if (front !== undefined && !kernel.life.everReady) use(context, front);
}

/**
 * Starts a replica. Returns false while the host's old replica is being removed from the group,
 * which may need its vote.
 */
function startOne(context: Context, { container, host, pooled }: Start): boolean {
  const { kernel, effects } = context;
  const old = [...kernel.members.values()].find(
    (each) => each.container === -1 && each.host === host,
  );
  if (old?.joined === true) {
    if (old.leaving) return false;
    // No START is sent to a replica that was given up, until its host has reported it again.
    if (old.givenUp && !old.isMissing) return false;
    // Reuse the host's old replica, which has its log or may yet start: nothing is copied.
    old.container = container;
    if (old.founders === undefined) announce(context, old);
    else found(context, old, '', true);
    return true;
  }
  // A replica that failed while it joined may be a voter without the gateway knowing.
  const isRemoved = kernel.life.changes.some(({ add, remove }) => !add && remove === old);
  if (isRemoved && (kernel.hasOneLog || old?.mayVote)) return false;
  if (old !== undefined) effects.push({ kind: 'discard', host, member: old.member });
  const replica = newReplica(context, host, container);
  const members = [...addresses(kernel), { member: replica.member, host }];
  const how = { pooled, members, joins: true, niced: true };
  ask(context, host, startRequest(kernel, replica, how), { kind: 'started', replica });
  return true;
}

/** A host has started a new replica, which has not joined the group yet. */
export function started(context: Context, { replica, error }: Of<'started'>): void {
  const { container } = replica;
  if (error !== undefined) startFailed(context, replica, error);
  // If the new replica is a migration's target, tell the scheduler, which then orders it to join
  // the Raft group. The old replica serves until then.
  else if (isMove(context, replica))
    notifyCore(context, { kind: 'container-started', container, isLogOnly: true });
  else admit(context, replica);
}

/**
 * Starts the process of a per-cell kernel, which has one only while a cell runs. Between cells the
 * log stays on the last host. A cell there reuses it; elsewhere it is restored from the store.
 */
function startPerCellProcess(context: Context, start: Start): void {
  const { kernel } = context;
  const { life } = kernel;
  const { container, host, pooled } = start;
  const replica = [...kernel.members.values()].find((each) => each.joined && each.host === host);
  // Wait for the previous process to end: until then, the host's reports refer to that one.
  if (life.isWaking || start.isOccupied || replica?.rest.endingSince !== undefined) return;
  life.starts.shift();
  if (isUnborn(context)) foundLog(context, [start]);
  else if (replica === undefined || life.beginsEmpty) beginRestore(context, start);
  else {
    Object.assign(replica, { container, ready: false, startedAt: context.now });
    life.isWaking = true;
    const request = startRequest(kernel, replica, { pooled });
    ask(context, host, request, { kind: 'woken', replica, container });
  }
}

/** Handles the result of a request to start the process of an existing replica. */
export function woken(context: Context, { replica, container, error }: Of<'woken'>): void {
  context.kernel.life.isWaking = false;
  if (error === undefined) return;
  if (!context.kernel.isPerCell) replica.rest.isCold = true;
  else if (replica.container === container) startFailed(context, replica, error);
}

/** The scheduler has stopped the container. */
export function stop(context: Context, container: number): void {
  const { kernel, view } = context;
  kernel.life.runs.delete(container);
  kernel.life.starts = kernel.life.starts.filter((start) => start.container !== container);
  for (const replica of kernel.members.values()) {
    if (replica.container !== container) continue;
    replica.container = -1;
    if (kernel.isPerCell && replica.joined) rest(context, replica);
    // If the scheduler has taken the whole kernel off its hosts, keep the replicas, because they
    // are the kernel's only copies.
    if (!kernel.isPerCell && view.core.sessions[kernel.session]?.kernel === 'placed')
      dismiss(context, replica);
  }
}
