import {
  availableGpuMb,
  NEIGHBOUR_CELL_WAIT_MS,
  occupiedMb,
  occupiesGpu,
  stillPromisedMb,
} from '../../../../core/gpus/memory-booking.ts';
import { TrimmedCacheLedger } from '../../../../core/gpus/trimmed-caches.ts';
import { isShareable, type MemoryClaim } from '../../../../core/state/gpu.ts';
import type { IdleGpuState } from '../../../../core/state/idle-gpu-state.ts';
import type { GpuMemoryUse } from '../../../protocol/wire/gpu-memory.ts';
import type { GpuMemoryMeter } from './gpu-meter.ts';
import type { HostGpuLedger } from './host-gpu-ledger.ts';
import type { GpuLeaseRecord } from './lease-and-usage-records.ts';

/** What can use a kernel's GPU between cells. `activity` is threads and children. */
export type BackgroundGpuUse = 'nothing' | 'widgets' | 'activity';

/** A parked process does not return in the short gaps between a neighbour's cells. */
const CALM_MS = 2_000;
/** The weight of the newest reading in the moving average of a kernel's load. */
const LOAD_WEIGHT = 0.25;

interface Habits {
  background: BackgroundGpuUse;
  /** Whether its last lease had a claim. */
  shares: boolean;
  /** Whether its last cell ran out of memory beside neighbours. */
  hasLacked?: boolean;
  /** See `IdleGpuState`. */
  load?: number;
  /** When it last held a lease or was parked. */
  usedAt: number;
}

/** Protects the processes that share a GPU from each other, and reports what they hold. */
export class SharedGpuArbiter {
  readonly #gpus: HostGpuLedger;
  readonly #meter: GpuMemoryMeter;
  readonly debts = new TrimmedCacheLedger<string>();
  readonly #habits = new Map<string, Habits>();
  #working: readonly string[] = [];
  /** Whether the scheduler has ever given a cell of this host a shared lease. */
  isInUse = false;

  constructor(gpus: HostGpuLedger, meter: GpuMemoryMeter) {
    this.#gpus = gpus;
    this.#meter = meter;
  }

  note(kernel: string, habits: Partial<Habits>): void {
    const before = this.#habits.get(kernel) ?? { background: 'nothing', shares: false, usedAt: 0 };
    this.#habits.set(kernel, { ...before, ...habits });
    this.isInUse ||= habits.shares === true;
  }

  forget(kernel: string): void {
    this.#habits.delete(kernel);
    this.debts.forget(kernel);
  }

  /** The kernel's shared lease, if it has one. */
  leaseOf(kernel: string): GpuLeaseRecord | undefined {
    return this.#gpus.leases.find((each) => each.kernel === kernel && each.claim !== undefined);
  }

  /**
   * After a kernel has run out of memory, asks its idle neighbours to empty their caches before its
   * next cell, whatever code that runs. Returns true until they have.
   */
  askForCaches(kernel: string, gpu: number): boolean {
    if (!this.#habits.get(kernel)?.hasLacked) return false;
    const { steps } = this.#gpus.plan(kernel, [gpu], { needMb: 0, spareMb: Infinity });
    const trims = steps.filter(({ kind }) => kind === 'trim');
    this.#gpus.requests.perform(kernel, trims);
    this.note(kernel, { hasLacked: trims.length > 0 });
    return trims.length > 0;
  }

  /**
   * A restore that finds too little memory destroys the process. So it does not begin beside a
   * growing process, and no process that may grow begins beside it.
   */
  mustWait(kernel: string, gpu: number, claim: MemoryClaim): boolean {
    const isParked = (each: string): boolean => this.#gpus.keptBy(each)?.state === 'parked';
    const others = this.#gpus.residentsOn(gpu).filter((each) => each !== kernel);
    if ((claim.spareMb > 0 || !this.#gpus.processes.has(kernel)) && others.some(isParked))
      return true;
    const isGrowing = (each: string): boolean =>
      this.#meter.isGrowing(each) && (this.leaseOf(each) !== undefined || this.hasActivity(each));
    return isParked(kernel) && others.some(isGrowing);
  }

  /**
   * The cap on this kernel's GPU memory. An allocation above the cap fails without asking for room.
   * So where cells can wait for memory, the cap protects only what a cell has booked explicitly.
   *
   * Elsewhere it protects earlier cells, once they are older than `NEIGHBOUR_CELL_WAIT_MS`. While a
   * neighbour has yet to allocate memory that it was promised, the cap subtracts the memory of all
   * other running cells, and of idle processes that cannot be evicted.
   */
  limitMb(kernel: string, asksForRoom: boolean): number | undefined {
    const own = this.leaseOf(kernel);
    if (own === undefined) return undefined;
    const { leases } = this.#gpus;
    const gpu = own.devices[0]!;
    const now = performance.now();
    const mayWait = asksForRoom && own.claim!.mayQueue === true;
    const others = leases.filter(
      (each) =>
        each !== own && each.devices.includes(gpu) && !(mayWait && this.#hasNoUnusedBooking(each)),
    );
    if (others.length === 0) return undefined;
    const { gpus, processes: all } = this.#gpus.certainView(kernel, gpu);
    const hasOpenPromise = others.some(
      ({ kernel: other, claim, at }) =>
        claim !== undefined &&
        all.some((each) => each.kernel === other) &&
        stillPromisedMb(claim, now - at) > this.#meter.heldMb(other, gpu),
    );
    const isProtected = (lease: GpuLeaseRecord): boolean =>
      hasOpenPromise ||
      lease.claim === undefined ||
      (leases.indexOf(lease) < leases.indexOf(own) && now - lease.at >= NEIGHBOUR_CELL_WAIT_MS);
    const kernels = others.filter(isProtected).map((each) => each.kernel);
    const processes = all.filter((each) => kernels.includes(each.kernel));
    if (processes.length === 0) return undefined;
    const leftMb = Math.max(
      availableGpuMb({ gpus, processes }, gpu) -
        (hasOpenPromise ? Math.ceil(this.stuckMb(kernel)) : 0),
      own.claim!.needMb,
      this.#meter.heldMb(kernel, gpu),
    );
    return Math.max(0, leftMb - (this.#meter.contextMb ?? 0));
  }

  #hasNoUnusedBooking({ kernel, claim, devices }: GpuLeaseRecord): boolean {
    if (claim === undefined) return false;
    return claim.forMs !== undefined || claim.needMb <= this.#meter.heldMb(kernel, devices[0]!);
  }

  /** The memory that other kernels use or were promised on the GPU of the kernel's shared lease. */
  neighboursMb(kernel: string): number {
    const gpu = this.leaseOf(kernel)?.devices[0];
    if (gpu === undefined) return 0;
    const { processes } = this.#gpus.certainView(kernel, gpu);
    const others = processes.filter((each) => each.kernel !== kernel && occupiesGpu(each, gpu));
    return others.reduce((sum, each) => sum + occupiedMb(each), 0);
  }

  /** The memory of idle neighbours on the GPU of the kernel's shared lease that cannot leave it. */
  stuckMb(kernel: string): number {
    const gpus = this.#gpus;
    const gpu = this.leaseOf(kernel)?.devices[0] ?? -1;
    const idle = gpus.residentsOn(gpu).filter((each) => gpus.leasedTo(each).length === 0);
    const stuck = idle.map((each) => gpus.keptBy(each)!).filter(({ state }) => state === 'stuck');
    return stuck.reduce(
      (sum, { keptMb, cacheMb = 0, cards }) => sum + (keptMb - cacheMb) / cards.length,
      0,
    );
  }

  /** Whether a parked process fits back, if only neighbours that have idled `idleMs` are parked. */
  hasRoomToReturn(kernel: string, idleMs: number): boolean {
    const { cards = [], keptMb = 0 } = this.#gpus.keptBy(kernel) ?? {};
    const sinceMs = (each: string): number =>
      performance.now() - (this.#habits.get(each)?.usedAt ?? 0);
    const memory = this.#meter.gpus();
    const isFull = (gpu: number): boolean =>
      isShareable(memory[gpu]) &&
      availableGpuMb({ gpus: memory, processes: [] }, gpu) < keptMb / cards.length;
    const isTaken = (gpu: number): boolean => this.#gpus.awaitedBy(gpu).length > 0 || isFull(gpu);
    if (sinceMs(kernel) < CALM_MS || cards.some(isTaken)) return false;
    const claim = {
      needMb: Math.max(keptMb, this.debts.owedMb(kernel)),
      spareMb: 0,
    };
    const shares = this.#habits.get(kernel)?.shares === true;
    const { steps, blockers } = this.#gpus.plan(kernel, cards, shares ? claim : undefined);
    const givesWay = (other: string): boolean =>
      !this.hasActivity(other) && this.#gpus.awaitedMb(other) === 0 && sinceMs(other) >= idleMs;
    return (
      blockers.length === 0 && steps.every(({ kind, of }) => kind !== 'end' && givesWay(of.kernel))
    );
  }

  /** Whether another kernel's cell shares one of the GPUs to which the kernel's process is bound. */
  hasSharingNeighbours(kernel: string): boolean {
    const { cards = [] } = this.#gpus.keptBy(kernel) ?? {};
    const running = cards.flatMap((gpu) => this.#gpus.leasing(gpu));
    return running.some((other) => other !== kernel && this.leaseOf(other) !== undefined);
  }

  hasActivity(kernel: string): boolean {
    return this.#habits.get(kernel)?.background === 'activity';
  }

  /** Whether the kernel could be computing on a GPU without a lease. */
  mayWork(kernel: string): boolean {
    const { background = 'nothing' } = this.#habits.get(kernel) ?? {};
    const isOnGpu = this.#gpus.occupiedBy(kernel).length > 0;
    return background !== 'nothing' && isOnGpu && this.#gpus.leasedTo(kernel).length === 0;
  }

  foundWorking(kernels: readonly string[]): void {
    this.#working = kernels;
    for (const kernel of kernels) this.#gpus.used(kernel);
  }

  /** Takes each GPU's utilization, in percent, for the load of a cell that runs there alone. */
  foundBusy(percents: readonly (number | undefined)[]): void {
    for (const [gpu, percent] of percents.entries()) {
      const [kernel, another] = this.#gpus.leasing(gpu);
      if (percent === undefined || kernel === undefined || another !== undefined) continue;
      const { load = percent / 100 } = this.#habits.get(kernel) ?? {};
      this.note(kernel, { load: load + LOAD_WEIGHT * (percent / 100 - load) });
    }
  }

  /** Adds what only the driver knows to the record of a process. */
  keptBy(kernel: string): IdleGpuState | undefined {
    const kept = this.#gpus.keptBy(kernel);
    const peakMb = this.#meter.peakMb(kernel);
    if (kept === undefined || peakMb === 0) return kept;
    const isWorking = this.#working.includes(kernel) && this.mayWork(kernel);
    const owedMb = this.debts.owedMb(kernel);
    const load = this.#habits.get(kernel)?.load;
    const isInChildren = this.#gpus.processes.get(kernel)!.visible === undefined;
    return {
      ...kept,
      peakMb,
      ...(owedMb > kept.keptMb && { owedMb }),
      // The load is rounded, because each change is written to the gateway's journal.
      ...(load !== undefined && { load: Math.round(10 * load) / 10 }),
      ...(isInChildren && { isInChildren }),
      ...(isWorking && { isWorking }),
    };
  }

  memoryUse(): GpuMemoryUse[] {
    const meter = this.#meter;
    return meter.gpus().map(({ memoryMb: totalMb, outsideMb }, gpu) => {
      const whyWhole = meter.whyWhole(gpu);
      const use = { totalMb, runningMb: 0, idleMb: 0, outsideMb, ...(whyWhole && { whyWhole }) };
      const running = [...this.#gpus.cellsOn(gpu).map(({ kernel }) => kernel), ...this.#working];
      const residents = this.#gpus.residentsOn(gpu);
      for (const kernel of residents)
        use[running.includes(kernel) ? 'runningMb' : 'idleMb'] += meter.heldMb(kernel, gpu);
      if (meter.listsProcesses) return use;
      // Without per-process figures, a GPU has one kernel at a time. Attribute all used memory to
      // that kernel.
      const part = running.length > 0 ? 'runningMb' : residents.length > 0 ? 'idleMb' : 'outsideMb';
      return { ...use, [part]: meter.usedMb(gpu) };
    });
  }
}
