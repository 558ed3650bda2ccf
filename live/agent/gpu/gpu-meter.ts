import type { GpuMemory } from '../../../core/state/gpu.ts';
import type { GpuAccess, GpuReading, GpuUser } from './access.ts';

/** A process counts as growing for this long after it has reached a new peak. */
const GROWING_MS = 3_000;
/** A smaller rise between two readings is no growth. */
const MIN_GROWTH_MB = 64;

interface Usage {
  peakMb: number;
  /** The recent rises of the peak. */
  rises: { at: number; mb: number }[];
}

/** Reads from the driver how much GPU memory each kernel has, whatever library has allocated it. */
export class GpuMeter {
  readonly #access: GpuAccess | undefined;
  readonly #usage = new Map<string, Usage>();
  #readings: readonly GpuReading[] = [];
  #earlier: readonly GpuReading[] = [];
  /** False while the driver does not answer. The last reading then stays in use. */
  isCurrent = false;
  #failures = 0;

  constructor(access: GpuAccess | undefined) {
    this.#access = access;
  }

  /** Never rejects, because the lease guard's poll already logs a failing driver. */
  async read(users: readonly GpuUser[]): Promise<void> {
    const readings = await this.#access?.read?.(users).catch(() => undefined);
    this.isCurrent = readings !== undefined && readings.length > 0;
    this.#failures = readings === undefined ? this.#failures + 1 : 0;
    if (readings === undefined) return;
    this.#earlier = this.#readings;
    this.#readings = readings;
  }

  /** Updates a kernel's peak from the last reading, and returns its memory on all GPUs. */
  observe(kernel: string): number {
    const held = this.#readings.map((_, gpu) => this.heldMb(kernel, gpu));
    const peakMb = Math.max(this.peakMb(kernel), ...held);
    const rises = this.#rises(kernel);
    const mb = peakMb - this.peakMb(kernel);
    if (mb >= MIN_GROWTH_MB) rises.push({ at: performance.now(), mb });
    if (peakMb > 0) this.#usage.set(kernel, { peakMb, rises });
    return held.reduce((sum, each) => sum + each, 0);
  }

  heldMb(kernel: string, gpu: number): number {
    return this.#readings[gpu]?.heldMb?.get(kernel) ?? 0;
  }

  /** The most that any of the kernel's processes have had on one GPU, with the CUDA context. */
  peakMb(kernel: string): number {
    return this.#usage.get(kernel)?.peakMb ?? 0;
  }

  /** By how many MB the kernel's peak has risen in each of the recent readings that raised it. */
  growth(kernel: string): number[] {
    return this.#rises(kernel).map(({ mb }) => mb);
  }

  #rises(kernel: string): Usage['rises'] {
    const rises = this.#usage.get(kernel)?.rises ?? [];
    return rises.filter(({ at }) => performance.now() - at < GROWING_MS);
  }

  forget(kernel: string): void {
    this.#usage.delete(kernel);
  }

  /** Whether the driver has stopped answering, as after an update. One failure may be chance. */
  get isFailing(): boolean {
    return this.#failures > 1;
  }

  get tellsProcesses(): boolean {
    return this.#readings.some(({ heldMb }) => heldMb !== undefined);
  }

  /** Why the GPU cannot be shared, or undefined if it can. */
  whyWhole(gpu: number): string | undefined {
    const reading = this.#readings[gpu];
    if (reading?.isExclusive) return 'it is in an exclusive compute mode';
    return reading?.heldMb ? undefined : 'the driver does not report the memory of each process';
  }

  /** All memory of the GPU that is not free. */
  usedMb(gpu: number, reading = this.#readings[gpu]!): number {
    return Math.max(0, this.#access!.memoryMb[gpu]! - reading.freeMb);
  }

  gpus(): GpuMemory[] {
    return this.#readings.map((reading, gpu) => ({
      memoryMb: this.#access!.memoryMb[gpu]!,
      // In a single reading, a kernel that is just exiting looks like an outside program.
      outsideMb: Math.min(
        ...[reading, this.#earlier[gpu] ?? reading].map((each) => this.#outsideMb(gpu, each)),
      ),
      isExclusive: this.whyWhole(gpu) !== undefined,
    }));
  }

  /** Includes what the driver lists for no process: a display, and its own reserve. */
  #outsideMb(gpu: number, reading: GpuReading): number {
    if (reading.heldMb === undefined) return 0;
    const ownMb = [...reading.heldMb.values()].reduce((sum, mb) => sum + mb, 0);
    return Math.max(reading.foreignMb, this.usedMb(gpu, reading) - ownMb);
  }
}
