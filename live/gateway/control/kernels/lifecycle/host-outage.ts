import { hasRoomToReserve, isInService } from '../../../../../core/state/room-for-running-work.ts';
import { isBeingMoved } from '../../../../../core/state/session.ts';
import { JOB_SESSION_ID } from '../../../../protocol/api/job-types.ts';
import { unsavedCellsText } from '../../../../protocol/log/reasons-to-keep-process.ts';
import { isEndless } from '../../../../protocol/log/silent-host-grace.ts';
import type { GatewayLimits } from '../../../limits.ts';
import type { GatewayCell } from '../cell.ts';
import type { LiveKernel } from '../kernel.ts';
import type { ReplicaRecord } from '../lifecycle-state.ts';
import { type LifecycleContext, notifyScheduler, requestFromHost } from './context.ts';
import type { LifecycleEventOf } from './events.ts';
import { hasLogOnLiveHost } from './hibernation-checks.ts';

/**
 * A host that is away is not lost. The scheduler forgets a silent host within seconds, but a kernel
 * waits for it unless the kernel can continue elsewhere with all that its cells have done.
 */

const ASK_STORE_AGAIN_MS = 30_000;

/**
 * The silence after which a cell may be given up, because its host has paused it.
 * That host goes by the cell's START, which an earlier gateway may have written.
 */
export function outageGraceMs({ patience }: GatewayCell, limits: GatewayLimits): number {
  const ownMs = limits.patienceLeastMs;
  // A cell that is never paused is never given up either; see `isIrreplaceable`.
  if (patience === undefined || isEndless(patience)) return ownMs;
  return Math.max(ownMs, patience.leastMs);
}

/**
 * Whether the running cell waits beyond its grace period, for `outageWaitMs`. It does not once its
 * user has asked for its end, by an interrupt after `since` or otherwise.
 */
export function waitsThroughOutage(
  { running, life, isRetained }: LiveKernel,
  since: number,
): boolean {
  if (running === undefined || isEndless(running.patience)) return false;
  const isInterrupted = (running.interruptedAt ?? Number.NEGATIVE_INFINITY) >= since;
  return !isInterrupted && !isRetained && life.restart === undefined;
}

/** Whether the store is known to have everything that the kernel's only replica has. */
export function isStoreCurrent(kernel: LiveKernel, { position }: ReplicaRecord): boolean {
  const { meta, unsavedStateText: holds, cells } = kernel;
  const { resetAt } = kernel.life;
  const { decided } = kernel.cellQueue;
  if (meta.language !== 'python' || meta.sessionType === JOB_SESSION_ID) return false;
  if (position?.store?.saved !== true || holds !== '' || unsavedCellsText(kernel.report) !== '')
    return false;
  const ends = [...decided.values(), ...cells.values()]
    .filter(({ decision }) => decision?.type === 'end')
    .map(({ decidedAt }) => decidedAt);
  return position.applied >= Math.max(resetAt, ...ends);
}

/**
 * Whether a restart is pending that discards the kernel's variables. The restart that reopens a
 * closed notebook does not: it keeps them for `%undo`.
 */
function isDiscardingState({ life: { restart } }: LiveKernel): boolean {
  return restart?.isApplied === false && !restart.keepsVariables;
}

/** Whether the kernel has variables or named states that its user has not given up. */
export function hasStateToKeep(kernel: LiveKernel): boolean {
  const { meta, report, cellQueue: line } = kernel;
  if (meta.sessionType === JOB_SESSION_ID || isDiscardingState(kernel)) return false;
  return (line.executed > 0 && line.count > 0) || report.hasNamedStates === true;
}

/** Whether continuing without the kernel's only replica would lose variables, or gain nothing. */
export function isIrreplaceable(kernel: LiveKernel, replica: ReplicaRecord): boolean {
  if (!kernel.hasOneLog || !replica.joined || isDiscardingState(kernel)) return false;
  if (replica.isExpiring) return false;
  const mayRun = [...kernel.cells.values()].some(
    ({ state, mayHaveBegun, ending }) =>
      (state === 'running' || mayHaveBegun) && ending?.reason !== 'host-lost',
  );
  // A cell that began when the site had one host is never paused, so no other may start beside it.
  if (mayRun && isEndless(kernel.running?.patience)) return true;
  return (mayRun || hasStateToKeep(kernel)) && !isStoreCurrent(kernel, replica);
}

/** Begins or ends the kernel's wait for the host of its only log. */
export function updateWaitForLogHost(context: LifecycleContext): void {
  const { kernel, view, effects } = context;
  const { life } = kernel;
  if (!kernel.hasOneLog || life.isFrozen || kernel.isRestoreInProgress) return;
  const voters = [...kernel.members.values()].filter(({ joined }) => joined);
  if (voters.some(({ container }) => view.holds(kernel, container))) return;
  // If the host is back, `readoptReplica` ends the wait.
  if (hasLogOnLiveHost(kernel, view)) return;
  const before = life.awaited;
  life.awaited = voters.find((each) => isIrreplaceable(kernel, each));
  if (life.awaited !== before) life.askStoreAt = 0;
  if (life.awaited !== undefined) checkStore(context, life.awaited);
  if (life.awaited === before) return;
  effects.push({ kind: 'tell-away' });
  if (life.awaited === undefined) return;
  const text = `a kernel waits for ${life.awaited.host}, which has its only up-to-date copy`;
  effects.push({ kind: 'log', level: 'warn', text });
}

/** The host may have finished a save after its last heartbeat, or while it was cut off. */
function checkStore(context: LifecycleContext, replica: ReplicaRecord): void {
  const { kernel, view, now } = context;
  const host = now < kernel.life.askStoreAt ? undefined : view.hostWithStore();
  // Nobody knows how far an unreported log has come, so the store counts only once it is gone.
  if (host === undefined || (kernel.life.isUnreported && !replica.hasNoLog)) return;
  kernel.life.askStoreAt = now + ASK_STORE_AGAIN_MS;
  requestFromHost(
    context,
    host,
    { t: 'stored-kernel', kernel: kernel.id },
    { kind: 'store-checked', replica },
  );
}

/** Takes the store's copy as the replica's last word, if it is newer than its last heartbeat. */
export function handleStoreCheck(
  { kernel }: LifecycleContext,
  { replica, answer }: LifecycleEventOf<'store-checked'>,
): void {
  const { applied = 0, count = 0 } = answer ?? {};
  const { member, position } = replica;
  if (kernel.life.awaited !== replica || count === 0 || applied < (position?.applied ?? 0)) return;
  const unheard = {
    kernel: kernel.id,
    member,
    role: 'leader',
    process: 'starting',
    pid: 0,
  } as const;
  const store = { saved: true, since: 0, bytes: 0 };
  replica.position = { ...unheard, ...position, applied, store, storedIndex: applied };
}

/**
 * Watches a running cell whose replica the scheduler does not have. The cell is given up once its
 * grace period is over and the other replicas can go on without it.
 */
export function watchAbsentExecutor({ kernel, view, now, effects }: LifecycleContext): void {
  const { life, running: cell, members, isPerCell } = kernel;
  const executor = members.get(cell?.executor ?? 0);
  const runs = cell?.state === 'running' && cell.ending?.reason !== 'host-lost';
  if (life.absent?.cell !== cell?.cell) life.absent = undefined;
  if (!runs || view.holds(kernel, executor?.container ?? -1)) {
    life.absent = undefined;
    return;
  }
  if (!isPerCell) life.absent ??= { cell: cell.cell, until: now };
  if (life.absent === undefined) return;
  if (executor?.joined) {
    if (kernel.reachable(view.isUp).includes(executor)) return;
    const voters = [...members.values()].filter(({ joined }) => joined).length;
    // The cell's own host may be heard again before the scheduler takes it back.
    const others = kernel.reachable(view.isHeard).filter((each) => each !== executor);
    // Hosts that were away together return together, so the cell's host gets time for that.
    if (!isPerCell && others.length * 2 <= voters)
      life.absent.until = Math.max(life.absent.until, now + view.limits.patienceLeastMs);
    if (now < life.absent.until) return;
    const isAwaited = !view.isRetired(executor.host) && waitsThroughOutage(kernel, 0);
    if (isAwaited && now < (life.absent.outageUntil ?? 0)) return;
  }
  effects.push({ kind: 'executor-lost', member: cell.executor });
  life.absent = undefined;
}

/**
 * Gives the scheduler back a replica that it must not replace: the kernel's only one, or the one
 * that runs a cell. This reads the scheduler's next container number, so it must not be called
 * while the scheduler's effects are performed.
 */
export function readoptReplica(context: LifecycleContext): void {
  const { kernel, view, effects } = context;
  const { life, session, running } = kernel;
  if (
    kernel.isPerCell ||
    life.isFrozen ||
    kernel.isRestoreInProgress ||
    !hasLogOnLiveHost(kernel, view)
  )
    return;
  const runsOn = running?.state === 'running' ? running.executor : 0;
  const replica = kernel
    .reachable(view.isUp)
    .filter(({ container, leaving }) => container === -1 && !leaving)
    .find((each) => each.member === runsOn || (kernel.hasOneLog && isBack(kernel, each)));
  const index = replica === undefined ? -1 : vacancyFor(context, replica);
  if (replica !== undefined && index !== -1) {
    replica.container = view.core.nextContainer;
    const { container, ready, member, host } = replica;
    notifyScheduler(context, {
      kind: 'replica-adopted',
      session,
      replica: index,
      container,
      host: view.numberOf(host),
      state: ready ? 'ready' : 'recovering',
      isExecutor: member === kernel.executor,
    });
  } else if (life.awaited !== undefined) effects.push({ kind: 'tell-away' });
  life.awaited = undefined;
  if (runsOn !== 0 && running!.ticket === 0) effects.push({ kind: 'adopt-run' });
}

/** False for a replica whose process does not start, which is better placed on another host. */
function isBack({ life }: LiveKernel, { position }: ReplicaRecord): boolean {
  return life.awaited !== undefined || position?.process !== 'dead';
}

/** The index among the scheduler's replicas that `replica` can take over; -1 for none. */
function vacancyFor({ kernel, view }: LifecycleContext, replica: ReplicaRecord): number {
  const session = view.core.sessions[kernel.session]!;
  const host = view.core.hosts[view.numberOf(replica.host)]!;
  if (!isInService(host) || session.migrations.some((each) => each.host === host.id)) return -1;
  const here = session.replicas.findIndex((each) => each.host === host.id);
  if (here === -1 && view.core.reserves && !hasRoomToReserve(host, session.need)) return -1;
  if (session.kernel === 'idle') return 0;
  return session.replicas.findIndex(
    ({ container }, index) =>
      (here === -1 || index === here) &&
      (container === -1 || kernel.memberOfContainer(container) === undefined) &&
      !isBeingMoved(session, index),
  );
}

/** Tells the user that the kernel waits for its host, and how to go on; '' if it does not wait. */
export function kernelAwaitsHostNotice(
  { id, life, meta, isJob }: LiveKernel,
  hosts: { get(id: string): { isRevoked: boolean } | undefined },
): string {
  const { lastFailure } = life;
  if (life.awaited === undefined) return '';
  const { host, position, isMissing } = life.awaited;
  const trouble = isMissing
    ? 'is up but does not find it'
    : position?.process === 'dead'
      ? `cannot use it (${lastFailure})`
      : 'does not answer';
  if (isJob) return `${host} has this job, and ${trouble}.`;
  const older =
    position?.store === undefined || meta.language !== 'python'
      ? ''
      : ` To go on from the older copy in the store, run: nbos recover ${id} --from store`;
  const outlook = hosts.get(host)?.isRevoked
    ? 'an operator has removed that host from the site'
    : `${trouble}. The kernel continues when that copy is back`;
  return (
    `${host} has the only up-to-date copy of this kernel, and ${outlook}. ` +
    `To go on without the variables, restart the kernel.${older}`
  );
}
