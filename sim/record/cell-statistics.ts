import {
  type FinishedExecution,
  gotGpusImmediately,
  taskCompletionMs,
} from '../../core/record/cells-csv-row.ts';
import { CELL_STEPS, startDelayMs } from '../../core/state/execution.ts';
import { quantileSorted } from '../../traces/native/quantiles.ts';
import { growableFloat64 } from '../../util/growable-array.ts';

/** Upper bounds, in GPU-millis, of the size classes by which delays are reported. */
const SIZE_BOUNDS = [1000, 4000] as const;
const NOTICED_DELAY_MS = 5_000;

/** Statistics of completed cells for summary.csv. Every value is kept, so percentiles are exact. */
export class CellStatistics {
  completed = 0;
  immediate = 0;
  /** number of completed cells that were not the first of their session */
  repeated = 0;
  /** number of completed cells that ran in the same container as their session's previous cell */
  reused = 0;
  readonly stepSums = new Float64Array(CELL_STEPS.length);
  private readonly delay = growableFloat64();
  private readonly tct = growableFloat64();
  private readonly slowdown = growableFloat64();
  private readonly bySize = [growableFloat64(), growableFloat64(), growableFloat64()];

  /** `cells` is the most that will be added. Room that is never written costs no memory. */
  constructor(cells: number) {
    for (const values of [this.delay, this.tct, this.slowdown, ...this.bySize])
      values.reserve(cells);
  }

  add(
    execution: Readonly<FinishedExecution>,
    gpuMillis: number,
    durationMs: number,
    first: boolean,
  ): void {
    const delay = startDelayMs(execution);
    const tct = taskCompletionMs(execution);
    this.completed++;
    if (gotGpusImmediately(execution, delay)) this.immediate++;
    if (!first) {
      this.repeated++;
      if (execution.reused) this.reused++;
    }
    for (let step = 0; step < CELL_STEPS.length; step++) {
      this.stepSums[step]! += execution.steps[step]!;
    }
    this.delay.push(delay);
    this.tct.push(tct);
    if (durationMs > 0) this.slowdown.push(tct / durationMs);
    const size = gpuMillis <= SIZE_BOUNDS[0] ? 0 : gpuMillis <= SIZE_BOUNDS[1] ? 1 : 2;
    this.bySize[size]!.push(delay);
  }

  /**
   * The statistics of the completed cells, keyed by summary.csv column; null where no cell
   * contributes.
   */
  measures(): Record<string, number | null> {
    const delay = this.delay.take().sort();
    const tct = this.tct.take().sort();
    const slowdown = this.slowdown.take().sort();
    const measures: Record<string, number | null> = {
      immediate_share: share(this.immediate, this.completed),
      reuse_share: share(this.reused, this.repeated),
    };
    for (const p of [50, 90, 95, 99]) {
      measures[`delay_p${p}_ms`] = quantile(delay, p);
      measures[`tct_p${p}_ms`] = quantile(tct, p);
    }
    const late = delay.findIndex((ms) => ms > NOTICED_DELAY_MS);
    measures['over_5s_share'] = share(late === -1 ? 0 : delay.length - late, delay.length);
    measures['delay_p999_ms'] = quantile(delay, 99.9);
    measures['delay_mean_ms'] = meanOf(delay);
    measures['tct_mean_ms'] = meanOf(tct);
    measures['slowdown_p50'] = quantile(slowdown, 50);
    measures['slowdown_p99'] = quantile(slowdown, 99);
    for (const [step, name] of CELL_STEPS.entries()) {
      measures[`${name}_mean_ms`] = share(this.stepSums[step]!, this.completed);
    }
    for (const [index, gpus] of [1, 4, 8].entries()) {
      const sorted = this.bySize[index]!.take().sort();
      measures[`delay_p50_${gpus}gpu_ms`] = quantile(sorted, 50);
    }
    return measures;
  }
}

function share(part: number, whole: number): number | null {
  return whole === 0 ? null : part / whole;
}

function quantile(sorted: Float64Array, percent: number): number | null {
  return sorted.length === 0 ? null : quantileSorted(sorted, percent / 100);
}

function meanOf(values: Float64Array): number | null {
  if (values.length === 0) return null;
  let sum = 0;
  for (const value of values) sum += value;
  return sum / values.length;
}
