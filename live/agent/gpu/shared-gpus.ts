import { occupiedMb, occupies, roomMb } from '../../../core/gpus/handover.ts';
import type { KeptGpus } from '../../../core/gpus/kept.ts';
import { LONG_CELL_MS } from '../../../core/sharing/candidates.ts';
import { raisedClaim, withMarginMb } from '../../../core/sharing/need.ts';
import { type Claim, isShareable } from '../../../core/state/gpu.ts';
import type { GpuMemoryUse } from '../../wire/gpu-memory.ts';
import type { GpuMeter } from './gpu-meter.ts';
import type { HostGpus, Lease } from './host-gpus.ts';

/** What can use a kernel's GPU between cells. `activity` is threads and children. */
export type Background = 'nothing' | 'widgets' | 'activity';

/** A growing cell gets room for this many more rises like its last, since parking takes time. */
const RISES_AHEAD = 6;
const MAX_SPARE_SHARE = 1 / 3;
/** A parked process does not return in the short gaps between a neighbour's cells. */
const CALM_MS = 2_000;

interface Habits {
  background: Background;
  /** Whether its last lease had a claim. */
  shares: boolean;
  /** When it last held a lease or was parked. */
  usedAt: number;
}

/** The decisions that a host makes by itself as the memory on its GPUs changes. */
export class SharedGpus {
  readonly #gpus: HostGpus;
  readonly #meter: GpuMeter;
  readonly #contextMb: number;
  readonly #habits = new Map<string, Habits>();
  readonly #boundAt = new WeakMap<Lease, number>();
  #working: readonly string[] = [];
  /** Whether the scheduler has ever given a cell of this host a shared lease. */
  isInUse = false;

  constructor(gpus: HostGpus, meter: GpuMeter, contextMb: number) {
    this.#gpus = gpus;
    this.#meter = meter;
    this.#contextMb = contextMb;
  }

  note(kernel: string, habits: Partial<Habits>): void {
    const before = this.#habits.get(kernel) ?? { background: 'nothing', shares: false, usedAt: 0 };
    this.#habits.set(kernel, { ...before, ...habits });
    this.isInUse ||= habits.shares === true;
  }

  forget(kernel: string): void {
    this.#habits.delete(kernel);
  }

  /** The kernel's shared lease, if it has one. */
  leaseOf(kernel: string): Lease | undefined {
    return this.#gpus.leases.find((each) => each.kernel === kernel && each.claim !== undefined);
  }

  /** After a reading: raises the claims of running cells, and parks idle neighbours of growing ones. */
  follow(): void {
    for (const lease of this.#gpus.leases) {
      const { kernel, devices, claim } = lease;
      if (claim === undefined || this.#meter.heldMb(kernel, devices[0]!) === 0) continue;
      if (!this.#boundAt.has(lease)) this.#boundAt.set(lease, performance.now());
      const isLong = performance.now() - this.#boundAt.get(lease)! > LONG_CELL_MS;
      const { needMb, spareMb } = raisedClaim(claim, this.#meter.peakMb(kernel));
      lease.claim = { needMb, spareMb: isLong ? 0 : spareMb };
      this.#gpus.withdraw(kernel);
      // A single rise in memory is usually a model being loaded, and predicts no further growth.
      const growth = this.#meter.growth(kernel);
      if (growth.length < 2) continue;
      const mostMb = MAX_SPARE_SHARE * this.#meter.gpus()[devices[0]!]!.memoryMb;
      const aheadMb = Math.min(RISES_AHEAD * Math.min(...growth.slice(-2)), mostMb);
      const { steps } = this.#gpus.plan(kernel, devices, { needMb, spareMb: aheadMb });
      if (steps.every(({ kind }) => kind !== 'end')) this.#gpus.perform(kernel, steps);
    }
  }

  /**
   * A restore that finds too little memory destroys the process. So it does not begin beside a
   * growing process, and no process that may grow begins beside it.
   */
  mustWait(kernel: string, gpu: number, claim: Claim): boolean {
    const isParked = (each: string): boolean => this.#gpus.keptBy(each)?.state === 'parked';
    const others = this.#gpus.residentsOn(gpu).filter((each) => each !== kernel);
    if (claim.spareMb > 0 && others.some(isParked)) return true;
    const isGrowing = (each: string): boolean =>
      this.#meter.growth(each).length > 0 &&
      (this.leaseOf(each) !== undefined || this.#habits.get(each)?.background === 'activity');
    return isParked(kernel) && others.some(isGrowing);
  }

  /** The most that the kernel's libraries may allocate beside the cells that began before it. */
  limitMb(kernel: string): number | undefined {
    const own = this.leaseOf(kernel);
    if (own === undefined) return undefined;
    const { leases } = this.#gpus;
    const gpu = own.devices[0]!;
    const earlier = leases.slice(0, leases.indexOf(own)).map((each) => each.kernel);
    const { gpus, processes: all } = this.#gpus.view([gpu]);
    const processes = all.filter((each) => earlier.includes(each.kernel) && occupies(each, gpu));
    if (processes.length === 0) return undefined;
    const leftMb = Math.max(roomMb({ gpus, processes }, gpu), own.claim!.needMb);
    return Math.max(0, leftMb - this.#contextMb);
  }

  /** The memory that other kernels use or were promised on the GPU of the kernel's shared lease. */
  neighboursMb(kernel: string): number {
    const gpu = this.leaseOf(kernel)?.devices[0];
    if (gpu === undefined) return 0;
    const { processes } = this.#gpus.view([gpu]);
    const others = processes.filter((each) => each.kernel !== kernel && occupies(each, gpu));
    return others.reduce((sum, each) => sum + occupiedMb(each), 0);
  }

  /** Whether a parked process fits back, if only neighbours that have idled `idleMs` are parked. */
  hasRoomToReturn(kernel: string, idleMs: number): boolean {
    const { cards = [], keptMb = 0 } = this.#gpus.keptBy(kernel) ?? {};
    const sinceMs = (each: string): number =>
      performance.now() - (this.#habits.get(each)?.usedAt ?? 0);
    const memory = this.#meter.gpus();
    const isFull = (gpu: number): boolean =>
      isShareable(memory[gpu]) &&
      roomMb({ gpus: memory, processes: [] }, gpu) < keptMb / cards.length;
    const isTaken = (gpu: number): boolean => this.#gpus.awaitedBy(gpu).length > 0 || isFull(gpu);
    if (sinceMs(kernel) < CALM_MS || cards.some(isTaken)) return false;
    const claim = {
      needMb: withMarginMb(Math.max(keptMb, this.#meter.peakMb(kernel))),
      spareMb: 0,
    };
    const shares = this.#habits.get(kernel)?.shares === true;
    const { steps, blockers } = this.#gpus.plan(kernel, cards, shares ? claim : undefined);
    const givesWay = (other: string): boolean =>
      this.#habits.get(other)?.background !== 'activity' && sinceMs(other) >= idleMs;
    return (
      blockers.length === 0 && steps.every(({ kind, of }) => kind !== 'end' && givesWay(of.kernel))
    );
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

  /** Adds what only the driver knows to the record of a process. */
  keptBy(kernel: string): KeptGpus | undefined {
    const kept = this.#gpus.keptBy(kernel);
    const peakMb = this.#meter.peakMb(kernel);
    if (kept === undefined || peakMb === 0) return kept;
    const isWorking = this.#working.includes(kernel) && this.mayWork(kernel);
    return { ...kept, peakMb, ...(isWorking && { isWorking }) };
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
      if (meter.tellsProcesses) return use;
      // Without per-process figures, a GPU has one kernel at a time. Attribute all used memory to
      // that kernel.
      const part = running.length > 0 ? 'runningMb' : residents.length > 0 ? 'idleMb' : 'outsideMb';
      return { ...use, [part]: meter.usedMb(gpu) };
    });
  }
}
