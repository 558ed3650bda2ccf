import { NbosError } from '../../../../../core/errors.ts';
import { pickUndoHistorySizeReport } from '../../../../protocol/log/entry-and-cell-summaries.ts';
import type { RestoreAnswer } from '../../../../protocol/wire/messages.ts';
import { hasExecutionCount } from '../execute-request.ts';
import type { LiveKernel } from '../kernel.ts';
import type { PendingReplicaStart, PendingRestore, ReplicaRecord } from '../lifecycle-state.ts';
import { type LifecycleContext, requestFromHost } from './context.ts';
import type { LifecycleEventOf } from './events.ts';
import { lossOfMove } from './hibernation-checks.ts';
import { hasStateToKeep, isStoreCurrent } from './host-outage.ts';
import { recordLoss, updateMetadata } from './metadata.ts';
import {
  addNewReplica,
  evictReplicas,
  handleReplicaFailure,
  hibernateReplica,
  otherReplicas,
  reportReplicaReadiness,
  syncCountersFromReport,
} from './replica-records.ts';
import { handleStateReport } from './saved-state-verification.ts';
import { lossOfCells, type NewLoss, withAssumedLoss } from './untold-losses.ts';

/**
 * Restore: a kernel begins a new log on one host, from its copy in the store. The old replicas stay
 * until that has succeeded, and further replicas start only then.
 */

/**
 * Delay before reporting a transient store error: the scheduler retries at once, and only a few
 * times.
 */
const REST_MS = 1_000;
const PASSING: ReadonlySet<string> = new Set(['store-unreachable', 'store-denied']);
/** Errors from saving the old log which mean that there is nothing left to save. */
const NOTHING_THERE: ReadonlySet<string> = new Set(['kernel-unknown', 'link-lost', 'link-timeout']);

/** Begins restoring a kernel from the store into a new replica on the host of `start`. */
export function beginRestore(
  context: LifecycleContext,
  start: Omit<PendingReplicaStart, 'isOccupied'>,
): void {
  const { kernel, view, effects } = context;
  const { life } = kernel;
  const [old] = kernel.isPerCell && !life.beginsEmpty ? kernel.reachable(view.isUp) : [];
  const replica = addNewReplica(context, start.host, start.container);
  const wasArchived = life.log.kind === 'archived';
  const phase = old === undefined ? 'due' : 'saving';
  const { pooled } = start;
  life.log = { kind: 'restoring', replica, pooled, wasArchived, phase, isStored: wasArchived };
  if (old !== undefined)
    effects.push({ kind: 'save', replica: old, outcome: { kind: 'old-log-saved', replica } });
}

/** Handles an operator's request to abandon the kernel's logs and restore it from the store. */
export function handleRestoreRequest(
  context: LifecycleContext,
  { host }: LifecycleEventOf<'restore-asked'>,
): void {
  const { life, members } = context.kernel;
  life.restoreError = undefined;
  if (life.log.kind === 'restoring') return;
  // Clients repeat their requests to a new gateway, and the absent host may have run those.
  if (life.isUnreported) context.effects.push({ kind: 'withdraw-cells' });
  if (host !== undefined) beginRestore(context, { host, container: -1, pooled: '' });
  else {
    if (life.log.kind !== 'archived') life.log = { kind: 'lost' };
    context.kernel.life.minority = undefined;
    evictReplicas(context, members.values());
  }
}

/**
 * Asks the new replica's host to restore the kernel from the store. For a kernel with a process per
 * cell, first waits until clients have all outputs from the previous cell's host.
 */
export function requestRestoreFromStore(context: LifecycleContext): void {
  const { kernel, view } = context;
  const { log, beginsEmpty, restart } = kernel.life;
  const empty = beginsEmpty || (kernel.hasOneLog && restart?.isApplied === false);
  if (log.kind !== 'restoring' || log.phase !== 'due') return;
  const old = kernel.isPerCell ? kernel.reachable(view.isUp) : [];
  if (old.some(({ member }) => kernel.waitsFor(member))) return;
  const { replica, pooled, isStored } = log;
  log.phase = empty ? 'asked-empty' : 'asked';
  // The kernel leaves its host because the store is up to date, so an older copy will not do.
  const isLeft = (each: ReplicaRecord): boolean => each.joined && isStoreCurrent(kernel, each);
  const left =
    kernel.hasOneLog && hasStateToKeep(kernel)
      ? otherReplicas(context, replica).find(isLeft)
      : undefined;
  const isWhole = empty || isStored || left !== undefined;
  log.isLossAssumed = !isWhole && hasStateToKeep(kernel);
  const request = {
    t: 'restore-replica' as const,
    meta: log.isLossAssumed ? withAssumedLoss(kernel.meta) : kernel.meta,
    member: replica.member,
    beyond: Math.max(kernel.cellQueue.appliedIndex, kernel.cellQueue.heardIndex),
    after: Math.max(kernel.life.resetAt, left?.position?.storedIndex ?? 0),
    waiting: kernel.waiting().map(({ cell }) => cell),
    empty,
    hasNamedStates: kernel.report.hasNamedStates,
    pooled,
    isStored: isStored || left !== undefined,
  };
  requestFromHost(
    context,
    replica.host,
    request,
    { kind: 'store-read', replica },
    view.limits.restoreMs,
  );
}

/** Advances a kernel's restore from the store when one of its steps has succeeded or failed. */
export function advanceRestore(
  context: LifecycleContext,
  {
    kind,
    replica,
    error,
    answer,
  }: LifecycleEventOf<'old-log-saved' | 'store-read' | 'restore-ended'>,
): void {
  const { kernel, effects } = context;
  const { life } = kernel;
  const { log } = life;
  const ended = { kind: 'restore-ended', replica } as const;
  if (log.kind !== 'restoring' || log.replica !== replica) {
    // This restore was abandoned meanwhile, so discard the log that it created.
    if (answer !== undefined && kind === 'store-read')
      effects.push({ kind: 'discard', host: replica.host, member: replica.member });
  } else if (kind === 'old-log-saved' && (error === undefined || NOTHING_THERE.has(error.code))) {
    log.isStored = error === undefined;
    log.phase = 'due';
  } else if (error !== undefined) {
    life.restoreError = error;
    kernel.life.lastFailure = `${error.code}: ${error.message}`;
    if (kind === 'restore-ended' || !PASSING.has(error.code))
      handleReplicaFailure(context, replica, error);
    else effects.push({ kind: 'wait', ms: REST_MS, outcome: { ...ended, error } });
  } else if (life.beginsEmpty && log.phase !== 'asked-empty') {
    const why = 'the kernel was restarted while the store was read';
    advanceRestore(context, { ...ended, error: new NbosError('change-refused', why) });
  } else if (kind === 'store-read') effects.push({ kind: 'unlist', outcome: { ...ended, answer } });
  else restored(context, log, answer!);
}

function restored(
  context: LifecycleContext,
  { replica, isLossAssumed }: PendingRestore,
  answer: RestoreAnswer,
): void {
  const { kernel, effects } = context;
  const { life } = kernel;
  const { report } = answer;
  const old = otherReplicas(context, replica);
  if (replica.container === -1 && !kernel.isPerCell) {
    // A restore that an operator requested has no container yet. Take over the container that the
    // scheduler has for this kernel on the same host.
    const isHere = ({ host, container }: PendingReplicaStart | ReplicaRecord) =>
      host === replica.host && container !== -1;
    const before = old.find(isHere);
    replica.container = (before ?? life.starts.find(isHere))?.container ?? -1;
    life.starts = life.starts.filter(({ container }) => container !== replica.container);
    if (before !== undefined) before.container = -1;
  }
  // Cells that changed nothing are not saved again, and must not be reported as lost.
  for (const each of old)
    if (kernel.hasOneLog && isStoreCurrent(kernel, each))
      kernel.cellQueue.continueFrom({ savedIndex: each.position!.applied });
  life.log = { kind: 'on-hosts' };
  replica.joined = true;
  replica.position = { ...report };
  const isKept = !life.beginsEmpty && !kernel.restarting;
  const loss = isKept ? (lossOfMove(kernel) ?? lossOfRestore(kernel, answer)) : undefined;
  if (loss !== undefined || isLossAssumed) recordLoss(context, loss);
  life.beginsEmpty = false;
  life.isUnreported = false;
  const { unreplicated, stateBytes } = kernel.report;
  handleStateReport(context, {
    unreplicated,
    stateBytes,
    pinned: [],
    ...pickUndoHistorySizeReport(report),
  });
  kernel.cellQueue.continueFrom({ count: Math.max(kernel.cellQueue.count, report.count) });
  syncCountersFromReport(kernel, report);
  effects.push({ kind: 'restored', answer });
  if (kernel.meta.replicas > 1 && old.some(({ joined }) => joined))
    updateMetadata(context, { recovered: { member: replica.member, index: answer.index } });
  evictReplicas(context, old);
  effects.push({ kind: 'disown', members: life.evicted.splice(0) });
  if (kernel.isPerCell && replica.container === -1) hibernateReplica(context, replica);
  else reportReplicaReadiness(context, replica);
}

/** What the kernel has lost by continuing from the store's copy, if anything. */
function lossOfRestore(kernel: LiveKernel, answer: RestoreAnswer): NewLoss | undefined {
  const { index, store, isFallback } = answer;
  if (isFallback) return { cause: 'last cells', detail: `the newest copy in ${store} is damaged` };
  const { resetAt } = kernel.life;
  const { executed } = kernel.cellQueue;
  const saved = Math.max(index, kernel.cellQueue.savedIndex);
  const lost = [...kernel.cellQueue.decided.values(), ...kernel.cells.values()]
    .filter(({ decision }) => decision?.type === 'end')
    .filter(({ decidedAt, submit }) => decidedAt > saved && hasExecutionCount(submit))
    .map(({ count }) => count)
    .sort((a, b) => a - b);
  const event = 'host-lost';
  const wasEmpty = executed === 0 || (resetAt > 0 && lost.length === 0);
  if (index === -1) {
    const detail = store === '' ? 'there is no store' : `${store} had no copy of them yet`;
    return wasEmpty ? undefined : { cause: 'everything', detail, event };
  }
  if (kernel.life.isUnreported)
    return { cause: 'last cells', detail: `the variables are as ${store} had them`, event };
  return lost.length === 0 ? undefined : lossOfCells(lost);
}
