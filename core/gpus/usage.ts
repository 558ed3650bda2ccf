import { gpuSizesOf } from '../config/config.ts';
import { activeRunMs, type Execution, hostAllocationsOf, waitBeganAt } from '../state/execution.ts';
import {
  deviceIdsInBits,
  hasCudaStarted,
  isOnGpu,
  isShareable,
  type TrackedProcess,
} from '../state/gpu.ts';
import {
  type DeviceLease,
  type Host,
  installedGpuMillis,
  leasedDeviceBits,
} from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';
import { isLongCellWithoutGpuMemory } from './process-tracking.ts';

/**
 * Who is on the GPUs, who is parked and who waits. The status, the pages, the metrics and gpus.csv
 * all show this one model, so they cannot disagree.
 */

/** `waiting`: its cell waits or is suspended. `outside`: not a process of NotebookOS. */
export type HolderState = 'running' | 'idle' | 'waiting' | 'outside';

/** What a notebook, a job or another program has of one GPU. */
export interface GpuHolderUsage {
  readonly state: HolderState;
  /** as measured, with the CUDA context; 0 if unknown */
  readonly memoryMb: number;
  /** how long it has been in this state; absent if unknown */
  readonly forMs?: number;
  /** the part of the GPU that is its alone, however little it uses: 1 for all. Absent if it shares. */
  readonly leasedShare?: number;
  /** it can be neither parked nor restarted, so it never gives way */
  readonly isStuck?: true;
  /** set for a cell that has a share of the GPU but no memory there yet, as during a move */
  readonly isArriving?: true;
  /** set for a waiting cell whose GPU state is in host memory */
  readonly isParked?: true;
  /**
   * for a queued cell: the total GPU memory that it needs, including memory that it already holds
   */
  readonly neededMb?: number;
}

export interface GpuHolder extends GpuHolderUsage {
  /** -1 for memory outside NotebookOS */
  readonly session: number;
}

export interface GpuUsage<Who = GpuHolder, HostId = number> {
  readonly host: HostId;
  readonly gpu: number;
  /** 0 if unknown, as for a live host's simulated GPUs */
  readonly totalMb: number;
  readonly isExcluded: boolean;
  /** in the order of their arrival; memory outside NotebookOS comes last */
  readonly holders: readonly Who[];
}

export interface ClusterUsage<Who = GpuHolder, HostId = number> {
  readonly gpus: readonly GpuUsage<Who, HostId>[];
  /** idle processes whose GPU state is in host memory, each with the GPU that it has left */
  readonly parked: readonly (Who & { readonly host: HostId; readonly gpu: number })[];
  /** cells that wait for GPUs, in queue order; `memoryMb` is what they are known to lack */
  readonly waiting: readonly Who[];
}

/** The parts of a GPU's memory. `reserved` is unused, but leased to one holder. */
export const MEMORY_STATES = ['running', 'idle', 'waiting', 'outside', 'reserved', 'free'] as const;
export type GpuMemoryState = (typeof MEMORY_STATES)[number];

/** The usage of the hosts in service at the time `at`, which must not precede the last event. */
export function clusterUsage(state: SchedulerState, at: number): ClusterUsage {
  const waiting = state.queue.inOrder().filter((cell) => cell.need.gpuMillis > 0);
  return {
    ...clusterUsageWithoutQueue(state, at),
    waiting: waiting.map((cell) => waiterOf(state, cell, at)),
  };
}

/** The count and the total `memoryMb` of `ClusterUsage.waiting`, without building a long list. */
export function waitingCellTotals(state: SchedulerState): { cells: number; memoryMb: number } {
  const totals = { cells: 0, memoryMb: 0 };
  state.queue.forEach((cell) => {
    if (cell.need.gpuMillis === 0) return;
    totals.cells++;
    // Without a process that stays, a cell has no known size.
    if (state.keepsGpus) totals.memoryMb += waiterOf(state, cell, state.now).memoryMb;
  });
  return totals;
}

/** `clusterUsage` without the waiting cells. */
export function clusterUsageWithoutQueue(
  state: SchedulerState,
  at: number,
): Omit<ClusterUsage, 'waiting'> {
  const hosts = state.hosts.filter((host) => host.state === 'up' || host.state === 'draining');
  const leases = leasesByHost(state);
  return {
    gpus: hosts.flatMap((host) => gpusOf(state, host, leases.get(host.id) ?? [], at)),
    parked: hosts.flatMap(({ id, processes }) =>
      processes
        .filter((proc) => proc.state === 'parked' && !isWaiting(state, proc.session))
        .map((proc) => ({
          ...holderOf(state, proc.session, proc, at),
          memoryMb: proc.keptMb,
          host: id,
          gpu: proc.cards[0] ?? 0,
        })),
    ),
  };
}

/** The memory of a GPU by state, in MB. */
export function memoryByState({
  totalMb,
  isExcluded,
  holders,
}: GpuUsage<GpuHolderUsage, unknown>): Record<GpuMemoryState, number> {
  const mb = { running: 0, idle: 0, waiting: 0, outside: 0, reserved: 0, free: 0 };
  let leftMb = totalMb;
  for (const { state, memoryMb, leasedShare = 0 } of holders) {
    mb[state] += memoryMb;
    mb.reserved += Math.max(0, Math.round(leasedShare * totalMb) - memoryMb);
    leftMb -= memoryMb;
  }
  mb.reserved = Math.max(0, Math.min(mb.reserved, leftMb));
  if (!isExcluded) mb.free = Math.max(0, leftMb - mb.reserved);
  return mb;
}

/** A cluster's GPU memory in MB. `parked` and `queued` memory is on no GPU. */
export type MemoryTotals = Record<GpuMemoryState | 'parked' | 'queued' | 'total', number>;

export function memoryTotals(usage: ClusterUsage<GpuHolderUsage, unknown>): MemoryTotals {
  const totals = { running: 0, idle: 0, waiting: 0, outside: 0, reserved: 0, free: 0, total: 0 };
  for (const gpu of usage.gpus) {
    const mb = memoryByState(gpu);
    for (const state of MEMORY_STATES) totals[state] += mb[state];
    totals.total += gpu.isExcluded ? usedMb(gpu) : gpu.totalMb;
  }
  return { ...totals, parked: sumMb(usage.parked), queued: sumMb(usage.waiting) };
}

/** The memory that is in use on a GPU, as `nvidia-smi` would show it. */
export function usedMb({ holders }: GpuUsage<GpuHolderUsage, unknown>): number {
  return sumMb(holders);
}

export function sumMb(holders: readonly GpuHolderUsage[]): number {
  return holders.reduce((sum, { memoryMb }) => sum + memoryMb, 0);
}

/** GPUs that a session has to itself: for a cell, or between cells. */
interface SessionLease {
  readonly session: number;
  readonly lease: DeviceLease;
  readonly gpuMillis: number;
}

function leasesByHost({ reserves, sessions, executions, hosts }: SchedulerState) {
  const leases = new Map<number, SessionLease[]>();
  const add = (host: number, session: number, lease: DeviceLease, gpuMillis: number): void => {
    if (host === -1 || gpuMillis === 0) return;
    if (!leases.has(host)) leases.set(host, []);
    leases.get(host)!.push({ session, lease, gpuMillis });
  };
  if (reserves) {
    for (const session of sessions)
      if (session !== undefined && session.state !== 'closed')
        for (const replica of session.replicas)
          add(replica.host, session.id, replica, session.need.gpuMillis);
    return leases;
  }
  for (const cell of executions.slots.filter(({ host }) => host !== -1).sort(byId)) {
    const isShared = cell.claim && isShareable(hosts[cell.host]!.gpus[cell.sharedDevice]);
    if (isShared) continue;
    for (const part of hostAllocationsOf(cell))
      add(part.host, cell.session, part, cell.claim ? 1000 : part.need.gpuMillis);
  }
  return leases;
}

function byId(a: Execution, b: Execution): number {
  return a.id - b.id;
}

function gpusOf(
  state: SchedulerState,
  host: Host,
  leases: readonly SessionLease[],
  at: number,
): GpuUsage[] {
  const count = installedGpuMillis(host) / 1000;
  const holders = Array.from({ length: count }, () => new Map<number, GpuHolder>());
  for (const proc of host.processes) {
    const arrives = isArriving(state, proc);
    if (!isOnGpu(proc) && !arrives) continue;
    const own = holderOf(state, proc.session, proc, at);
    const holder: GpuHolder = arrives ? { ...own, isArriving: true } : own;
    for (const gpu of proc.cards) {
      const isHeld = (proc.held & (1 << gpu)) !== 0 && !isShareable(host.gpus[gpu]);
      holders[gpu]?.set(proc.session, isHeld ? { ...holder, leasedShare: 1 } : holder);
    }
  }
  // Without the option `deviceIds`, leases name no GPUs, and fill those of the host in order.
  let filled = 0;
  for (const { session, lease, gpuMillis } of leases) {
    const gpus = state.config.deviceIds
      ? deviceIdsInBits(leasedDeviceBits(lease))
      : Array.from({ length: Math.ceil(gpuMillis / 1000) }, (_, at) => Math.floor(filled) + at);
    filled += gpuMillis / 1000;
    for (const gpu of gpus) {
      const { isArriving: _, ...holder } =
        holders[gpu]?.get(session) ?? holderOf(state, session, undefined, at);
      holders[gpu]?.set(session, { ...holder, leasedShare: Math.min(1, gpuMillis / 1000) });
    }
  }
  const sizesMb = sizesOfGpus(state, host);
  return holders.map((own, gpu) => {
    const { outsideMb = 0 } = host.gpus[gpu] ?? {};
    const outside: GpuHolder = { session: -1, state: 'outside', memoryMb: outsideMb };
    return {
      host: host.id,
      gpu,
      totalMb: sizesMb[gpu]!,
      isExcluded: (host.excludedDevices & (1 << gpu)) !== 0,
      holders: outsideMb > 0 ? [...own.values(), outside] : [...own.values()],
    };
  });
}

/** The memory of each GPU that the host has; 0 if unknown. */
export function sizesOfGpus(state: SchedulerState, host: Host): number[] {
  const type = state.hostTypes[host.type]!;
  // A live host that has listed no sizes has no real GPUs.
  const sizesMb = state.site && !type.gpuSizesMb ? [] : gpuSizesOf(state.config, type);
  const length = installedGpuMillis(host) / 1000;
  return Array.from({ length }, (_, gpu) => host.gpus[gpu]?.memoryMb ?? sizesMb[gpu] ?? 0);
}

/** Whether the process has a cell on a shared GPU, and is expected to start CUDA there. */
export function isArriving(state: SchedulerState, proc: TrackedProcess): boolean {
  if (proc.claim === undefined || hasCudaStarted(proc)) return false;
  const cell = state.executions.slots[state.sessions[proc.session]!.active];
  return cell !== undefined && !isLongCellWithoutGpuMemory(state, cell);
}

export function holderOf(
  state: SchedulerState,
  id: number,
  proc: TrackedProcess | undefined,
  at: number,
): GpuHolder {
  const session = state.sessions[id]!;
  const cell = state.executions.slots[session.active];
  const holder = {
    session: id,
    memoryMb: proc === undefined ? 0 : Math.ceil(proc.keptMb / Math.max(1, proc.cards.length)),
    ...(proc?.state === 'stuck' && !cell?.turn?.isLoading && { isStuck: true as const }),
  };
  if (isWaiting(state, id)) return { ...holder, state: 'waiting', forMs: at - waitBeganAt(cell!) };
  const isElsewhere = proc !== undefined && cell?.container !== proc.container;
  if (cell !== undefined && cell.host !== -1 && cell.need.gpuMillis > 0 && !isElsewhere) {
    const sinceRunMs = cell.turn?.room?.sinceRunMs;
    if (sinceRunMs !== undefined)
      return { ...holder, state: 'waiting', forMs: activeRunMs({ now: at }, cell) - sinceRunMs };
    const hasBegun = cell.ticket !== 0;
    return { ...holder, state: 'running', forMs: hasBegun ? at - cell.executedAt : 0 };
  }
  if (proc?.isWorking) return { ...holder, state: 'running' };
  const usedAt = proc?.usedAt ?? -1;
  return { ...holder, state: 'idle', forMs: at - (usedAt === -1 ? session.lastActiveAt : usedAt) };
}

export function isWaiting({ executions, sessions }: SchedulerState, session: number): boolean {
  const cell = executions.slots[sessions[session]!.active];
  return cell !== undefined && cell.waitingSince !== -1 && cell.need.gpuMillis > 0;
}

/** A waiting cell, with what it is known to need beyond the memory that it has on GPUs. */
export function waiterOf(
  { hosts, sessions }: SchedulerState,
  cell: Execution,
  at: number,
): GpuHolder {
  const { id, replicas, gpuUse } = sessions[cell.session]!;
  let proc: TrackedProcess | undefined;
  for (const { host } of replicas)
    proc ??= hosts[host]?.processes.find(({ session, keptMb }) => session === id && keptMb > 0);
  const keptMb = proc?.keptMb ?? 0;
  const neededMb = Math.max(
    keptMb,
    cell.turn?.awaitedMb ?? 0,
    gpuUse?.neededMb || (proc ? 0 : (gpuUse?.peakMb ?? 0)),
  );
  return {
    session: id,
    state: 'waiting',
    memoryMb: proc !== undefined && isOnGpu(proc) ? neededMb - keptMb : neededMb,
    // The plan also has the safety margin, and the memory with which CUDA starts.
    neededMb: Math.max(neededMb, cell.wait?.reason === 'memory' ? cell.wait.shortage.needMb : 0),
    forMs: at - waitBeganAt(cell),
    ...(proc?.state === 'parked' && { isParked: true as const }),
  };
}
