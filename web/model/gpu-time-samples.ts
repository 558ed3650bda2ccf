import type { MemoryTotals } from '../../core/gpus/usage.ts';
import type { GpuTime } from '../../core/record/history/reader.ts';

const FIRST_INTERVAL_MS = 1_000;
/** Above this many samples, every second one is dropped and the interval doubles. */
const MAX = 1_200;

/**
 * Cumulative GPU time at one moment. Subtracting any two samples gives the exact use between them.
 */
export interface GpuTimeSample extends GpuTime {
  /** the GPUs' memory at this moment; absent unless cells share GPUs */
  readonly memory?: MemoryTotals | undefined;
}

/** A cluster that stays as it is until its next change. */
export interface SampledCluster {
  /** The cumulative GPU time, extrapolated to `at`. */
  gpuTimeAt(at: number): GpuTime;
  memory(): MemoryTotals | undefined;
}

/** Samples a cluster's cumulative GPU time at regular intervals, thinned to fit a chart. */
export class GpuTimeSampler {
  readonly #cluster: SampledCluster;
  list: GpuTimeSample[];
  #interval = FIRST_INTERVAL_MS;
  #next: number;

  constructor(fromMs: number, cluster: SampledCluster) {
    this.#cluster = cluster;
    this.list = [cluster.gpuTimeAt(fromMs)];
    this.#next = fromMs + this.#interval;
  }

  /** Takes the samples due up to `at`. Call it before the cluster changes at `at`. */
  before(at: number): void {
    if (this.#next > at) return;
    const memory = this.#cluster.memory();
    while (this.#next <= at) {
      this.list.push(this.upTo(this.#next, memory));
      if (this.list.length > MAX) {
        this.list = this.list.filter((_, index) => index % 2 === 0);
        this.#interval *= 2;
      }
      this.#next += this.#interval;
    }
  }

  upTo(at: number, memory = this.#cluster.memory()): GpuTimeSample {
    return { ...this.#cluster.gpuTimeAt(at), memory };
  }
}
