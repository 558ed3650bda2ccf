import {
  hasRoomToAdopt,
  hasRoomToReserve,
  isInService,
} from '../../../../../core/state/room-for-running-work.ts';
import type { KernelReport } from '../../../../protocol/wire/messages.ts';
import { currentCellResources, gpuBitSetOf } from '../cell.ts';
import { fairShareFieldsOf, jobSharingOf, wantsWholeGpus } from '../execute-request.ts';
import type { LiveKernel } from '../kernel.ts';
import type { ReplicaRecord } from '../lifecycle-state.ts';
import {
  handleReconnectedReplica,
  handleResetApplied,
  handleUnreportedReplica,
} from './agent-events.ts';
import { type LifecycleContext, notifyScheduler } from './context.ts';
import type { LifecycleEventOf } from './events.ts';
import { hasVariablesOnlyInProcess } from './hibernation-checks.ts';
import { outageGraceMs } from './host-outage.ts';
import { reconcileLoggedMetadata, updateMetadata } from './metadata.ts';
import { removeSurplusReplicas } from './raft-membership.ts';
import {
  addExistingReplica,
  evictReplicas,
  otherReplicas,
  reportReplicaReadiness,
  syncCountersFromReport,
} from './replica-records.ts';
import { handleStateReport, keepProcessEventOf } from './saved-state-verification.ts';

/** Adoption: rebuilds a kernel's replicas from the hosts' reports. */

/** The hosts' reports on one kernel, by host id. */
export type KernelReportsByHost = ReadonlyMap<string, KernelReport>;

/** The report of the replica that has applied the most of the kernel's Raft log. */
export function mostAdvancedReport(reports: KernelReportsByHost): KernelReport {
  return [...reports.values()].reduce((a, b) => (isLater(b, a) ? b : a));
}

/**
 * A kernel with one replica can have two logs, when a gateway ended during its restore. The
 * log that started the last cell or restart counts.
 */
function isLater(report: KernelReport, other: KernelReport): boolean {
  const hadOneLog = report.meta.replicas === 1 || other.meta.replicas === 1;
  const byEpoch = hadOneLog && !report.meta.visits ? report.epoch - other.epoch : 0;
  return (byEpoch || report.applied - other.applied) > 0;
}

/** Whether a majority of the kernel's Raft members have reported. */
export function hasMajority(reports: KernelReportsByHost): boolean {
  const { members } = mostAdvancedReport(reports);
  const told = members.filter(({ member, host }) => reports.get(host)?.member === member);
  return told.length * 2 > members.length;
}

/** Adopts a kernel that predates this gateway, and registers it with the scheduler. */
export function beginAdoption(context: LifecycleContext, reports: KernelReportsByHost): void {
  const { kernel, view } = context;
  const { session, meta } = kernel;
  const { executed } = kernel.cellQueue;
  const { need, gpuType, replicas: replicaCount } = meta;
  kernel.life.isFrozen = true;
  if (!hasMajority(reports)) kernel.life.minority = new Map(reports);
  addReplicas(context, reports);
  if (kernel.isPerCell)
    notifyScheduler(context, {
      kind: 'session-opened',
      session,
      need,
      gpuType,
      replicas: replicaCount,
    });
  else {
    // Register at most `replicaCount` replicas with the scheduler. Prefer the one that ran the
    // latest cell, then those whose hosts have reported them.
    const rank = ({ member, position }: ReplicaRecord): number =>
      member === kernel.executor ? 0 : position === undefined ? 2 : 1;
    const accepts = (id: string): boolean => {
      const host = view.core.hosts[view.numberOf(id)];
      return isInService(host) && (!view.core.reserves || hasRoomToReserve(host!, need));
    };
    const chosen = kernel.reachable(accepts).sort((a, b) => rank(a) - rank(b));
    chosen.splice(replicaCount);
    chosen.sort((a, b) => a.member - b.member);
    for (const [at, replica] of chosen.entries()) replica.container = view.core.nextContainer + at;
    const replicas = chosen.map(({ container, host, ready }) => ({
      container,
      host: view.numberOf(host),
      state: ready ? ('ready' as const) : ('recovering' as const),
    }));
    const lastReplica = chosen.findIndex(({ member }) => member === kernel.executor);
    const about = { session, need, gpuType, replicas, replicaCount, lastReplica, executed };
    notifyScheduler(context, { kind: 'session-adopted', ...about });
  }
  if (kernel.report.pinned.length > 0 || hasVariablesOnlyInProcess(kernel))
    notifyScheduler(context, keepProcessEventOf(kernel));
  const own = [...reports.values()].find(({ member }) => member === kernel.executor);
  if (own?.verification !== undefined) handleStateReport(context, own);
}

function addReplicas(context: LifecycleContext, reports: KernelReportsByHost): void {
  const { kernel } = context;
  for (const { member, host } of mostAdvancedReport(reports).members) {
    const replica = addExistingReplica(context, member, host);
    const own = reports.get(host);
    if (own?.member !== member) continue;
    replica.position = { ...own };
    replica.ready = !kernel.isPerCell && own.process === 'ready';
    replica.rest.isCold = !kernel.isPerCell && own.process === 'resting';
    kernel.life.everReady ||= replica.ready || replica.rest.isCold;
  }
  for (const [host, report] of reports)
    if (kernel.life.minority === undefined && !kernel.members.has(report.member))
      context.effects.push({ kind: 'discard', host, member: report.member, isUnknown: true });
}

/**
 * Tells the scheduler of a cell that was already running when this gateway started. If the cell's
 * host has not reported, waits for the host as for any silent one.
 */
export function adoptRunningCell(
  context: LifecycleContext,
  { cell, submittedAt }: LifecycleEventOf<'run-adopted'>,
): void {
  const { kernel, view, effects } = context;
  const { session, isPerCell } = kernel;
  const executor = kernel.members.get(cell.executor);
  const host = view.numberOf(executor?.host ?? '');
  if (executor === undefined || host === -1) {
    const isAwaited = executor !== undefined && !isPerCell;
    const ms = isAwaited ? outageGraceMs(cell, view.limits) - context.coreMs : 0;
    const outageUntil = isAwaited ? context.now - context.coreMs + view.limits.outageWaitMs : 0;
    kernel.life.absent = { cell: cell.cell, until: context.now + ms, outageUntil };
    if (ms > 0) effects.push({ kind: 'wait', ms, outcome: { kind: 'tick' } });
    return;
  }
  if (!isInService(view.core.hosts[host])) return;
  if (isPerCell) executor.container = view.core.nextContainer;
  const { container } = executor;
  if (container === -1) return;
  const { replicas } = view.core.sessions[session]!;
  const place = isPerCell
    ? { replica: 0, container, host }
    : { replica: replicas.findIndex((each) => each.container === container) };
  const devices = gpuBitSetOf(cell);
  const run = { session, cell: cell.index, need: currentCellResources(cell), devices, submittedAt };
  const isSuspended = executor.position?.isSuspended && { isSuspended: true };
  const { suspendedMs = 0, suspensionMs = 0 } = executor.position ?? {};
  if (suspendedMs + suspensionMs > 0) cell.beforeAdoption = { suspendedMs, suspensionMs };
  // Another cell may have been given these GPUs meanwhile. `Cells.adoptRun` tries again later.
  const allocates = !view.core.reserves && !isSuspended;
  const hasClaim = view.core.sharesGpus && devices !== 0 && executor.position?.hasClaim === true;
  if (allocates && !hasRoomToAdopt(view.core.hosts[host]!, run.need, devices, hasClaim)) return;
  const mayShare =
    view.core.sharesGpus && devices === 0 && !wantsWholeGpus(context.kernel.meta, cell.submit);
  notifyScheduler(context, {
    kind: 'execution-adopted',
    ...run,
    ...place,
    ...isSuspended,
    ...((hasClaim || mayShare) && { isShared: true }),
    ...(context.kernel.isJob && jobSharingOf(cell.submit)),
    ...fairShareFieldsOf(cell.submit),
    attempt: 1,
  });
}

/** Finishes taking over an earlier gateway's kernel, and allows changes to its replicas again. */
export function endAdoption(context: LifecycleContext, reports: KernelReportsByHost): void {
  const { kernel } = context;
  kernel.life.isFrozen = false;
  // The scheduler could not take over this running cell. Take the container from its replica, so
  // that the process is stopped once the cell has ended.
  if (kernel.isPerCell && kernel.running?.ticket === 0)
    for (const replica of kernel.members.values())
      if (replica.member === kernel.running.executor) replica.container = -1;
  // Clean up after a migration that the previous gateway left unfinished. Of a single-replica
  // kernel's two copies, only one with a ready process is known to be complete.
  const mayBeIncomplete =
    kernel.meta.replicas === 1 && [...kernel.members.values()].some(({ ready }) => !ready);
  if (kernel.life.minority !== undefined || mayBeIncomplete) return;
  dropUnreported(context, reports);
  removeSurplusReplicas(context);
}

function dropUnreported(context: LifecycleContext, reports: KernelReportsByHost): void {
  for (const replica of [...context.kernel.members.values()])
    if (reports.get(replica.host)?.member !== replica.member && context.view.isUp(replica.host))
      handleUnreportedReplica(context, replica);
}

/** Handles a host's report that arrives after the kernel was adopted. */
export function handleLateReport(
  context: LifecycleContext,
  { host, report }: LifecycleEventOf<'reported'>,
): void {
  const { kernel } = context;
  if (kernel.life.isUnreported && !kernel.isRestoreInProgress && kernel.members.size > 0)
    firstReported(context, host, report);
  if (isSuccessor(kernel, report)) {
    evictReplicas(context, kernel.members.values());
    syncCountersFromReport(kernel, report);
    kernel.cellQueue.continueFrom({ count: Math.max(kernel.cellQueue.count, report.count) });
    addReplicas(context, new Map([[host, report]]));
  }
  const reports = kernel.life.minority?.set(host, report);
  if (reports !== undefined && hasMajority(reports)) majorityReported(context, reports, host);
  if (kernel.life.minority !== undefined && !kernel.members.has(report.member)) return;
  // The report shows a kernel restart whose notice was lost in a link outage, so apply it now.
  if ((report.resetAt ?? 0) > kernel.life.resetAt) {
    kernel.cellQueue.continueFrom({ count: report.count });
    handleResetApplied(context, report.resetAt!, report.epoch);
  }
  handleReconnectedReplica(context, host, report);
}

/** Replaces what the gateway assumed of a kernel whose only host was away at its start. */
function firstReported(context: LifecycleContext, host: string, report: KernelReport): void {
  const { kernel } = context;
  const { count, meta, resetAt = 0 } = report;
  kernel.life.isUnreported = false;
  kernel.members.clear();
  addReplicas(context, new Map([[host, report]]));
  syncCountersFromReport(kernel, report);
  kernel.cellQueue.continueFrom({ count, executed: count });
  kernel.life.resetAt = resetAt;
  reconcileLoggedMetadata(context, meta);
  handleStateReport(context, report);
}

/**
 * For a kernel with a process per cell: whether the report is of a newer Raft log than the known
 * one. That happens if the host of an old log was never told to discard it, and reported first. A
 * newer log is recognized by its higher indexes.
 */
function isSuccessor(kernel: LiveKernel, { member, applied }: KernelReport): boolean {
  const { isPerCell, isRestoreInProgress: moving, members } = kernel;
  const { appliedIndex, heardIndex } = kernel.cellQueue;
  const isAway = [...members.values()].some(({ container }) => container !== -1);
  if (!isPerCell || moving || isAway || members.has(member)) return false;
  return applied > Math.max(appliedIndex, heardIndex);
}

/**
 * Updates a kernel that was taken over from a minority of its replicas, now that a majority has
 * reported. The majority may list different Raft members.
 */
function majorityReported(
  context: LifecycleContext,
  reports: KernelReportsByHost,
  last: string,
): void {
  const { kernel } = context;
  const best = mostAdvancedReport(reports);
  if (best.applied > kernel.cellQueue.appliedIndex)
    kernel.cellQueue.continueFrom({ count: best.count });
  syncCountersFromReport(kernel, best);
  const isNamed = ({ member }: ReplicaRecord) =>
    best.members.some((each) => each.member === member);
  const replaced = [...kernel.members.values()].filter((each) => !isNamed(each));
  evictReplicas(context, replaced);
  for (const { member, host } of best.members)
    if (!kernel.members.has(member)) addExistingReplica(context, member, host);
  for (const [host, report] of reports)
    if (host !== last) handleReconnectedReplica(context, host, report);
  dropUnreported(context, reports);
}

/**
 * Ends an operator's recovery of a kernel from one replica. If it succeeded, `report` is set, and
 * the replica that it describes becomes the Raft group's only member.
 */
export function handleRecoveryResult(
  context: LifecycleContext,
  { replica, report }: LifecycleEventOf<'recovery-ended'>,
): void {
  const { kernel } = context;
  kernel.life.isFrozen = false;
  if (report === undefined) return;
  const fresh = addExistingReplica(context, report.member, replica.host);
  [fresh.container, replica.container] = [replica.container, -1];
  fresh.position = { ...report };
  syncCountersFromReport(kernel, report);
  kernel.cellQueue.continueFrom({ executor: report.executor, count: report.count });
  updateMetadata(context, {
    recovered: { member: fresh.member, index: replica.position?.applied ?? 0 },
  });
  reportReplicaReadiness(context, fresh);
  evictReplicas(context, otherReplicas(context, fresh));
}
