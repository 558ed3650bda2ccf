import type { State } from '../../core/state/state.ts';
import { advanceTotals, type Totals } from '../../core/state/totals.ts';

const FIRST_INTERVAL_MS = 1_000;
/** Above this many samples, every second one is dropped and the interval doubles. */
const MOST = 1_200;

/** Cumulative sums at one moment. The difference of two samples is exact at any distance. */
export interface Sample {
  /** on the scheduler's clock */
  readonly at: number;
  readonly provisionedGpuMs: number;
  readonly boundGpuMs: number;
  readonly allocatedGpuMs: number;
  readonly demandedGpuMs: number;
}

/** Samples of the totals at regular moments, as many as a chart can show. */
export class Samples {
  readonly #state: State;
  list: Sample[];
  #interval = FIRST_INTERVAL_MS;
  #next: number;

  constructor(state: State) {
    this.#state = state;
    this.list = [sampleOf(state.totals)];
    this.#next = state.now + this.#interval;
  }

  /** Takes the samples due up to `at`. Call it before the scheduler handles an event at `at`. */
  before(at: number): void {
    while (this.#next <= at) {
      this.list.push(this.upTo(this.#next));
      if (this.list.length > MOST) {
        this.list = this.list.filter((_, index) => index % 2 === 0);
        this.#interval *= 2;
      }
      this.#next += this.#interval;
    }
  }

  /** The sums extrapolated to `at`, assuming no further events. */
  upTo(at: number): Sample {
    const totals = { ...this.#state.totals };
    advanceTotals(totals, at, this.#state.config.replicas);
    return sampleOf(totals);
  }
}

function sampleOf(totals: Totals): Sample {
  const { at, provisionedGpuMs, boundGpuMs, allocatedGpuMs, demandedGpuMs } = totals;
  return { at, provisionedGpuMs, boundGpuMs, allocatedGpuMs, demandedGpuMs };
}
