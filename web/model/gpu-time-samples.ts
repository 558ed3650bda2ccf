import { clusterUsage, type MemoryTotals, memoryTotals } from '../../core/gpus/usage.ts';
import { advanceTotals, type ClusterTotals } from '../../core/state/cluster-totals.ts';
import type { SchedulerState } from '../../core/state/state.ts';

const FIRST_INTERVAL_MS = 1_000;
/** Above this many samples, every second one is dropped and the interval doubles. */
const MAX = 1_200;

/**
 * Cumulative GPU time at one moment. Subtracting any two samples gives the exact use between them.
 */
export interface GpuTimeSample {
  /** time of the sample, in ms on the scheduler's clock */
  readonly at: number;
  readonly provisionedGpuMs: number;
  readonly boundGpuMs: number;
  readonly allocatedGpuMs: number;
  readonly demandedGpuMs: number;
  /** the GPUs' memory at this moment; absent unless cells share GPUs */
  readonly memory?: MemoryTotals | undefined;
}

/** Samples the scheduler's cumulative GPU time at regular intervals, thinned to fit a chart. */
export class GpuTimeSampler {
  readonly #state: SchedulerState;
  list: GpuTimeSample[];
  #interval = FIRST_INTERVAL_MS;
  #next: number;

  constructor(state: SchedulerState) {
    this.#state = state;
    this.list = [sampleOf(state.totals)];
    this.#next = state.now + this.#interval;
  }

  /** Takes the samples due up to `at`. Call it before the scheduler handles an event at `at`. */
  before(at: number): void {
    if (this.#next > at) return;
    const memory = this.#memory();
    while (this.#next <= at) {
      this.list.push(this.upTo(this.#next, memory));
      if (this.list.length > MAX) {
        this.list = this.list.filter((_, index) => index % 2 === 0);
        this.#interval *= 2;
      }
      this.#next += this.#interval;
    }
  }

  /** The cumulative GPU time extrapolated to `at`, assuming no further scheduler events. */
  upTo(at: number, memory = this.#memory()): GpuTimeSample {
    const totals = { ...this.#state.totals };
    advanceTotals(totals, at, this.#state.config.replicas);
    return { ...sampleOf(totals), memory };
  }

  #memory(): MemoryTotals | undefined {
    const state = this.#state;
    return state.sharesGpus ? memoryTotals(clusterUsage(state, state.now)) : undefined;
  }
}

function sampleOf(totals: ClusterTotals): GpuTimeSample {
  const { at, provisionedGpuMs, boundGpuMs, allocatedGpuMs, demandedGpuMs } = totals;
  return { at, provisionedGpuMs, boundGpuMs, allocatedGpuMs, demandedGpuMs };
}
