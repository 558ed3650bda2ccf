import { LONG_CELL_MS } from '../policies/shared.ts';
import { markHostDirty } from '../state/dirty-marks.ts';
import { type Execution, hasRunInProgress } from '../state/execution.ts';
import {
  deviceBitsOf,
  hasCudaStarted,
  processInContainer,
  type TrackedProcess,
} from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { IdleGpuState, ProcessEvictionInfo } from '../state/idle-gpu-state.ts';
import { holdDevices } from '../state/resource-ledger.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { setProcessUsageCharge } from '../state/user-fair-share.ts';
import { withMarginMb } from './memory-booking.ts';

/** Keeps the scheduler's records of the processes on GPUs, and corrects them from hosts' reports. */

const NOBODY: readonly number[] = [];

/** The process's GPU memory for tensors and caches, without its CUDA contexts. */
export function tensorAndCacheMbOf(
  { config }: SchedulerState,
  { keptMb, cards }: TrackedProcess,
): number {
  return Math.max(0, keptMb - cards.length * config.gpuContextMb);
}

export function newTrackedProcess(container: number, session: number): TrackedProcess {
  return {
    container,
    session,
    cards: NOBODY,
    devices: 0,
    state: 'unbound',
    isBusy: false,
    claim: undefined,
    keptMb: 0,
    cacheMb: undefined,
    keepLevel: undefined,
    canPark: false,
    canRestart: true,
    turn: 0,
    held: 0,
    savingAt: -1,
    usedAt: -1,
    ranMs: 0,
    isWorking: undefined,
    charged: 0,
    askedToLeaveAt: -1,
    claimedAt: undefined,
    grewAt: undefined,
  };
}

/**
 * Copies a process record with changes, for planning. An object spread would give the copy another
 * hidden class in V8, and slow all code that reads such records.
 */
export function copyProcessWith(
  proc: TrackedProcess,
  change: Partial<TrackedProcess>,
): TrackedProcess {
  return Object.assign(newTrackedProcess(proc.container, proc.session), proc, change);
}

export function setProcessGpus(proc: TrackedProcess, gpus: readonly number[]): void {
  proc.cards = gpus;
  proc.devices = deviceBitsOf(gpus);
}

export function recordProcessEnded(
  proc: TrackedProcess,
  next: 'unbound' | 'ended' = 'unbound',
): void {
  proc.keptMb = 0;
  proc.cacheMb = undefined;
  setProcessGpus(proc, NOBODY);
  if (proc.state !== 'ended') proc.state = next;
  proc.canRestart = true;
}

/** Records that CUDA has started in the process, on the GPUs that the scheduler assigned. */
export function recordCudaStarted(
  state: SchedulerState,
  host: Host,
  container: number,
  facts: ProcessEvictionInfo,
) {
  const proc = processInContainer(host, container);
  if (proc === undefined || proc.devices === 0) return;
  if (!hasCudaStarted(proc)) proc.state = 'resident';
  proc.keptMb = facts.usedMb + proc.cards.length * state.config.gpuContextMb;
  proc.cacheMb = facts.cacheMb;
  proc.canPark = facts.canPark;
  proc.canRestart = facts.canRestart;
}

/** Applies a host's report on a process's GPUs. `kept` is undefined if CUDA has not started. */
export function applyIdleGpuReport(
  state: SchedulerState,
  container: number,
  kept: IdleGpuState | undefined,
): void {
  if (gpuReportMatchesState(state, container, kept)) return;
  const { host: id, session } = state.containers.get(container)!;
  const host = state.hosts[id]!;
  let proc = processInContainer(host, container);
  if (proc === undefined) {
    proc = newTrackedProcess(container, session);
    const active = state.executions.slots[state.sessions[session]!.active];
    proc.isBusy =
      active !== undefined && hasRunInProgress(active) && active.container === container;
    host.processes.push(proc);
  }
  // A running cell that only grows frees nothing for a waiting one.
  const isResident = proc.state === 'resident' && kept?.state === 'resident';
  const onlyGrows = isResident && proc.claim !== undefined && kept.keptMb >= proc.keptMb;
  markHostDirty(state, id, onlyGrows ? 0 : -1);
  if (kept === undefined) {
    recordProcessEnded(proc);
    return;
  }
  setProcessGpus(proc, kept.cards);
  proc.state = kept.state;
  if (kept.keptMb > withMarginMb(proc.keptMb)) proc.grewAt = state.now;
  proc.cacheMb = kept.cacheMb;
  proc.keepLevel = kept.keepLevel;
  proc.keptMb = kept.keptMb;
  proc.canPark = kept.canPark;
  proc.canRestart = kept.canRestart;
  proc.isBusy = isBusyAfter(state, proc, kept);
}

/**
 * A cell without GPUs does not hold its process's GPUs once the host offers to park that process,
 * which it does by reporting parking as the only way out.
 */
function isBusyAfter(state: SchedulerState, proc: TrackedProcess, kept: IdleGpuState): boolean {
  const cell = state.executions.slots[state.sessions[proc.session]!.active];
  const hasNoGpus =
    cell?.state === 'running' && cell.container === proc.container && cell.need.gpuMillis === 0;
  return hasNoGpus ? !kept.canPark || kept.canRestart || kept.state === 'stuck' : proc.isBusy;
}

/**
 * Whether a host's report on a process's GPUs (`kept`) would leave the scheduler's record
 * unchanged. Also true for a report that names GPUs the host lacks, so that such a report is
 * ignored.
 */
export function gpuReportMatchesState(
  state: SchedulerState,
  container: number,
  kept: IdleGpuState | undefined,
) {
  const known = state.containers.get(container);
  if (!state.keepsGpus || known?.role !== 'replica') return true;
  const host = state.hosts[known.host]!;
  const proc = processInContainer(host, container);
  if (kept === undefined) return !hasCudaStarted(proc);
  if (kept.cards.some((gpu) => !(gpu >= 0 && gpu * 1000 < host.spec.gpuMillis))) return true;
  const use = state.sessions[known.session]!.gpuUse;
  const knowsUse =
    use !== undefined && state.memory.knows(use, proc, kept) && proc?.isWorking === kept.isWorking;
  if (state.sharesGpus && !knowsUse) return false;
  return (
    proc?.state === kept.state &&
    proc.keptMb === kept.keptMb &&
    proc.isBusy === isBusyAfter(state, proc, kept) &&
    proc.keepLevel === kept.keepLevel &&
    proc.canPark === kept.canPark &&
    proc.canRestart === kept.canRestart &&
    proc.cards.length === kept.cards.length &&
    proc.cards.every((gpu, at) => gpu === kept.cards[at])
  );
}

/**
 * Whether the scheduler has started the process's cell on another shared GPU than the report names,
 * and the process can move there. Until the cell has begun on its host, such a report must be
 * dropped: it would book the cell's memory on the old GPU, and offer the new one to other cells.
 */
export function isLeavingReportedGpus(
  state: SchedulerState,
  container: number,
  kept: IdleGpuState | undefined,
): boolean {
  const host = state.hosts[state.containers.get(container)?.host ?? -1];
  const proc = host && processInContainer(host, container);
  if (proc?.claim === undefined || kept === undefined) return false;
  const { sharedDevice } = state.executions.slots[state.sessions[proc.session]!.active]!;
  const canMove = kept.canRestart || (kept.state === 'parked' && state.config.parkedMoves);
  return canMove && !kept.cards.includes(sharedDevice);
}

/** Removes the record of a process whose replica has gone, or which has died. */
export function forgetProcess(state: SchedulerState, host: Host, container: number): void {
  const proc = processInContainer(host, container);
  if (proc === undefined) return;
  setProcessUsageCharge(state, state.sessions[proc.session]!, proc, 0);
  host.processes.splice(host.processes.indexOf(proc), 1);
  holdDevices(state, host, host.heldDevices & ~proc.held);
  markHostDirty(state, host.id);
}

/**
 * Records that the process of the replica that ran the previous cell has ended. The host's agent
 * restarts that process once another replica has run a cell, because its GPU memory is then
 * outdated.
 */
export function recordLastExecutorRestart(
  state: SchedulerState,
  { replicas, lastReplica }: Session,
): void {
  if (lastReplica === -1) return;
  const replica = replicas[lastReplica];
  const host = state.hosts[replica?.host ?? -1];
  const proc = host && processInContainer(host, replica!.container);
  if (proc === undefined || !hasCudaStarted(proc)) return;
  recordProcessEnded(proc);
  markHostDirty(state, host!.id);
}

/** Whether the cell has long had a share of a GPU and holds nothing there, like an idle prompt. */
export function isLongCellWithoutGpuMemory(
  { hosts, now }: SchedulerState,
  cell: Execution,
): boolean {
  if (cell.claim === undefined || now - cell.executedAt < LONG_CELL_MS) return false;
  return !hasCudaStarted(processInContainer(hosts[cell.ranOn]!, cell.container));
}
