import { isDeepStrictEqual } from 'node:util';
import { withMarginMb } from '../../../../core/gpus/memory-booking.ts';
import type { GpuMemory } from '../../../../core/state/gpu.ts';
import type { ForeignGpuProcess } from '../../../protocol/wire/gpu-memory.ts';

export type { ForeignGpuProcess };

/** What the driver shows of one GPU's memory. */
export interface GpuMemoryReading {
  /** MB of each kernel that has any, by its id. Undefined if the driver cannot tell. */
  readonly heldMb: ReadonlyMap<string, number> | undefined;
  /** Why `heldMb` is undefined, if the driver is not the cause. */
  readonly whyUnmetered?: string;
  /** MB of the other processes that the driver lists. */
  readonly foreignMb: number;
  /** Those processes, the largest first. */
  readonly outsiders?: readonly ForeignGpuProcess[];
  readonly freeMb: number;
  /** Whether the GPU's compute mode admits one process at most. */
  readonly isExclusive: boolean;
}

/** A process counts as growing for this long after it has reached a new high. */
const GROWING_MS = 3_000;
/** A smaller rise between two readings is no growth. */
const MIN_GROWTH_MB = 64;

/** No program that computes on a GPU holds less than this. A desktop may. */
const MIN_PROGRAM_MB = 256;
const MAX_LISTED_OUTSIDERS = 16;

/** What a process holds beyond this and its allocator belongs to another library. */
const MAX_CONTEXT_MB = 1_024;

interface Usage {
  peakMb: number;
  /** Its highest memory since its latest lease began, and when that last rose. */
  highMb: number;
  grewAt: number;
}

/** The driver's figures for each kernel's GPU memory, whatever library has allocated it. */
export class GpuMemoryMeter {
  readonly #memoryMb: readonly number[];
  readonly #usage = new Map<string, Usage>();
  #readings: readonly GpuMemoryReading[] = [];
  #earlier: readonly GpuMemoryReading[] = [];
  /** False while the driver does not answer. The last reading then stays in use. */
  isCurrent = false;
  #failures = 0;
  #error = '';
  /** Ended processes whose memory is still in use, with the outside memory before they ended. */
  #exits: { kernel: string; gpu: number; outsideMb: number; until: number }[] = [];
  /** The least that a PyTorch process here has held beyond its allocator's memory. */
  contextMb: number | undefined;

  constructor(memoryMb: readonly number[]) {
    this.#memoryMb = memoryMb;
  }

  /** Records a failed query of the driver, with its error message. */
  recordFailure(error: string): void {
    this.isCurrent = false;
    this.#failures++;
    this.#error = error;
  }

  /** Records a successful reading of all GPUs. */
  record(readings: readonly GpuMemoryReading[]): void {
    this.isCurrent = readings.length > 0;
    this.#failures = 0;
    this.#earlier = this.#readings;
    this.#readings = readings;
    this.#exits = this.#exits.filter(({ kernel, gpu, outsideMb, until }) => {
      const reading = readings[gpu];
      if (reading === undefined || performance.now() >= until) return false;
      return this.heldMb(kernel, gpu) > 0 || this.#outsideMb(gpu, reading) > outsideMb;
    });
  }

  /** Keeps the memory of the kernel's ending process from counting as an outside program's. */
  expectExit(kernel: string, limitMs: number): void {
    const until = performance.now() + limitMs;
    for (const [gpu, { outsideMb }] of this.gpus().entries())
      if (this.heldMb(kernel, gpu) > 0) this.#exits.push({ kernel, gpu, outsideMb, until });
  }

  awaitsExit(gpu: number): boolean {
    return this.#exits.some((each) => each.gpu === gpu);
  }

  /** Updates a kernel's peak from the last reading, and returns its memory on all GPUs. */
  observe(kernel: string): number {
    const held = this.#readings.map((_, gpu) => this.heldMb(kernel, gpu));
    const usage = this.#usage.get(kernel) ?? { peakMb: 0, highMb: 0, grewAt: -Infinity };
    const mb = Math.max(...held);
    if (mb >= usage.highMb + MIN_GROWTH_MB) usage.grewAt = performance.now();
    usage.highMb = Math.max(usage.highMb, mb);
    usage.peakMb = Math.max(usage.peakMb, mb);
    if (mb > 0) this.#usage.set(kernel, usage);
    return held.reduce((sum, each) => sum + each, 0);
  }

  heldMb(kernel: string, gpu: number): number {
    return this.#readings[gpu]?.heldMb?.get(kernel) ?? 0;
  }

  /** For each GPU, the memory of each kernel; null if the driver cannot tell. */
  heldByKernel(): ([kernel: string, mb: number][] | null)[] {
    return this.#readings.map(({ heldMb }) => (heldMb === undefined ? null : [...heldMb]));
  }

  /** The most that any of the kernel's processes have had on one GPU, with the CUDA context. */
  peakMb(kernel: string): number {
    return this.#usage.get(kernel)?.peakMb ?? 0;
  }

  /** Measures growth from this size on, so that a return to an earlier peak counts. */
  rebase(kernel: string, mb: number): void {
    const usage = this.#usage.get(kernel);
    if (usage !== undefined) usage.highMb = mb;
  }

  /** Learns the size of a CUDA context from an idle process, right after a reading. */
  measureContext(kernel: string, allocatorMb: number): void {
    const mb = Math.max(...this.#readings.map((_, gpu) => this.heldMb(kernel, gpu))) - allocatorMb;
    if (this.isCurrent && allocatorMb > 0 && mb > 0 && mb <= MAX_CONTEXT_MB)
      this.contextMb = Math.min(this.contextMb ?? mb, mb);
  }

  isGrowing(kernel: string): boolean {
    return performance.now() - (this.#usage.get(kernel)?.grewAt ?? -Infinity) < GROWING_MS;
  }

  /** Whether the kernel's memory has fallen by a program's size since its lease began. */
  hasProgramLeft(kernel: string): boolean {
    const heldMb = Math.max(...this.#readings.map((_, gpu) => this.heldMb(kernel, gpu)));
    return (this.#usage.get(kernel)?.highMb ?? 0) - heldMb >= MIN_PROGRAM_MB;
  }

  outsider(gpu: number): ForeignGpuProcess | undefined {
    const outsider = this.#readings[gpu]?.outsiders?.[0];
    return outsider && outsider.mb >= MIN_PROGRAM_MB ? outsider : undefined;
  }

  /** The largest outside programs of each GPU. A kernel that is exiting is in only one reading. */
  outsiders(): ForeignGpuProcess[][] {
    return this.#readings.map(({ outsiders = [] }, gpu) =>
      outsiders
        .filter(({ pid }) => this.#earlier[gpu]?.outsiders?.some((each) => each.pid === pid))
        .slice(0, MAX_LISTED_OUTSIDERS),
    );
  }

  /** Whether kernels can have clearly more memory on another GPU of the host than on this one. */
  hasRoomierGpu(gpu: number, leastMb: number): boolean {
    const usableMb = this.gpus().map(({ memoryMb, outsideMb }) => memoryMb - outsideMb);
    return Math.max(leastMb, withMarginMb(usableMb[gpu] ?? Infinity)) < Math.max(...usableMb);
  }

  /** Whether the last two readings were equal. */
  get isSteady(): boolean {
    return this.isCurrent && isDeepStrictEqual(this.#readings, this.#earlier);
  }

  freeMb(gpu: number): number {
    return this.#readings[gpu]?.freeMb ?? 0;
  }

  forget(kernel: string): void {
    this.#usage.delete(kernel);
  }

  /**
   * The driver's error if it has stopped answering, for example after a driver update. A single
   * failure is ignored, because it may be transient.
   */
  get driverError(): string | undefined {
    return this.#failures > 1 ? this.#error : undefined;
  }

  get listsProcesses(): boolean {
    return this.#readings.some(({ heldMb }) => heldMb !== undefined);
  }

  /** Why the GPU cannot be shared, or undefined if it can. */
  whyWhole(gpu: number): string | undefined {
    const reading = this.#readings[gpu];
    if (reading?.isExclusive) return 'it is in an exclusive compute mode';
    if (reading?.heldMb) return undefined;
    return reading?.whyUnmetered ?? 'the driver does not report the memory of each process';
  }

  /** All memory of the GPU that is not free. */
  usedMb(gpu: number, reading = this.#readings[gpu]!): number {
    return Math.max(0, this.#memoryMb[gpu]! - reading.freeMb);
  }

  gpus(): GpuMemory[] {
    return this.#readings.map((reading, gpu) => ({
      memoryMb: this.#memoryMb[gpu]!,
      // In a single reading, a kernel that is just exiting looks like an outside program.
      outsideMb: Math.min(
        ...[reading, this.#earlier[gpu] ?? reading].map((each) => this.#outsideMb(gpu, each)),
        ...this.#exits.filter((each) => each.gpu === gpu).map((each) => each.outsideMb),
      ),
      isExclusive: this.whyWhole(gpu) !== undefined,
      contextMb: this.contextMb,
    }));
  }

  /** Includes what the driver lists for no process: a display, and its own reserve. */
  #outsideMb(gpu: number, reading: GpuMemoryReading): number {
    if (reading.heldMb === undefined) return 0;
    const ownMb = [...reading.heldMb.values()].reduce((sum, mb) => sum + mb, 0);
    return Math.max(reading.foreignMb, this.usedMb(gpu, reading) - ownMb);
  }
}
