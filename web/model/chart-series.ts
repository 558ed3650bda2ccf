import type { HostType } from '../../core/config/options.ts';
import type { PastSession } from '../../core/record/recorded-run-history.ts';
import { CELL_STEP_INDEX, startDelayMs } from '../../core/state/execution.ts';
import type { MeasuredGpuMemory } from '../../sim/recorded/gpu-memory.ts';
import type { CellRow } from './cell-rows.ts';
import { type ChartData, GPU_MEMORY_CHART_LAYERS } from './chart-types.ts';
import type { GpuTimeSample } from './gpu-time-samples.ts';

/**
 * The GPU use, notebooks and cells in the time range of one journal file. The usage chart and the
 * what-if simulations are computed from this data.
 */
export interface HistorySegment {
  readonly epochMs: number;
  readonly sessions: readonly PastSession[];
  /** the cells that ended in this time range */
  readonly cells: readonly CellRow[];
  /** the cells that were waiting or running at the end of this time range, oldest first */
  readonly active?: readonly CellRow[];
  readonly isSimulated?: boolean | undefined;
  readonly hostNames?: ReadonlyMap<number, string>;
  readonly sharedMemory?: MeasuredGpuMemory | undefined;
  /** true if cells shared GPUs, but an earlier release has recorded nothing of their memory */
  readonly lacksMemory?: boolean;
  /** samples of cumulative GPU time, oldest first; the last is at the end of the journal part */
  readonly samples: readonly GpuTimeSample[];
  /** the most hosts that were up at once */
  readonly mostHosts?: number;
  readonly hostSizes?: readonly Pick<HostType, 'gpus' | 'gpuSizesMb'>[];
  /**
   * GPUs that would have been busy if no cell had waited, for each interval that ends at `at`. Used
   * only for runs that saved no data on single cells.
   */
  readonly needed?: readonly { readonly at: number; readonly oracleGpus: number }[];
}

const POINTS = 400;
const MS_PER_HOUR = 3_600_000;

/** When a stretch begins, in ms since the epoch. */
export function segmentStartMs({ epochMs, samples }: HistorySegment): number {
  return epochMs + (samples[0]?.at ?? 0);
}

/**
 * Computes the chart's series and totals, averaging GPU use and delay over equal time intervals.
 */
export function chartSeriesOf(
  stretches: readonly HistorySegment[],
  fromMs: number,
  untilMs: number,
): Omit<ChartData, 'isLoading' | 'waits' | 'reachesEnd'> {
  const grid = new Grid(fromMs, untilMs);
  const [provisioned, bound, held] = [grid.line(), grid.line(), grid.line()];
  const [reserved, oracle] = [grid.line(), grid.line()];
  const [delays, answered] = [grid.line(), grid.line()];
  const memory = [...GPU_MEMORY_CHART_LAYERS, 'total' as const].map(
    (name) => [name, grid.line()] as const,
  );
  const waits = new CellDelayCalculator();
  /** by notebook: when its latest cell would have ended if no cell had waited for the cluster */
  const ends = new Map<string, number>();
  const need = (epochMs: number, cell: CellRow, endFrom: (start: number) => number): void => {
    const notebook = `${epochMs} ${cell.session}`;
    const start = Math.max(epochMs + cell.submittedAt, ends.get(notebook) ?? 0);
    const end = endFrom(start);
    ends.set(notebook, end);
    grid.spread(oracle, start, end, (end - start) * cell.need.gpuMillis);
  };
  const inOrder = stretches.toSorted((a, b) => segmentStartMs(a) - segmentStartMs(b));
  for (const { epochMs, samples, cells, needed = [] } of inOrder) {
    for (const [index, to] of samples.entries()) {
      const from = samples[index - 1];
      if (from === undefined) continue;
      const [start, end] = [epochMs + from.at, epochMs + to.at];
      grid.spread(provisioned, start, end, to.provisionedGpuMs - from.provisionedGpuMs);
      grid.spread(bound, start, end, to.boundGpuMs - from.boundGpuMs);
      grid.spread(held, start, end, to.allocatedGpuMs - from.allocatedGpuMs);
      grid.spread(reserved, start, end, to.demandedGpuMs - from.demandedGpuMs);
      for (const [name, line] of memory)
        grid.spread(line, start, end, (to.memory?.[name] ?? 0) * (end - start));
    }
    for (const cell of cells) {
      const { session, endedAt, status } = cell;
      need(epochMs, cell, (start) => start + cell.steps[CELL_STEP_INDEX.run]!);
      const delayMs = waits.of(`${epochMs} ${session}`, cell, endedAt);
      const index = grid.indexOf(epochMs + endedAt);
      if (status !== 'completed' || index === undefined) continue;
      delays[index]! += delayMs / 1000;
      answered[index]!++;
    }
    for (const [index, { at, oracleGpus }] of needed.entries()) {
      const since = needed[index - 1]?.at ?? 0;
      grid.spread(oracle, epochMs + since, epochMs + at, (at - since) * oracleGpus * 1000);
    }
  }
  // An unfinished cell's run time is unknown, so it counts as needed until now. Those of earlier
  // stretches appear again in a later one.
  const { epochMs = 0, samples = [], active = [] } = inOrder.at(-1) ?? {};
  for (const cell of active) need(epochMs, cell, () => epochMs + (samples.at(-1)?.at ?? 0));
  const sum = (line: Float64Array): number => line.reduce((all, each) => all + each, 0);
  const gpuHours = (line: Float64Array): number => sum(line) / 1000 / MS_PER_HOUR;
  const mean = (line: Float64Array): number[] =>
    Array.from(line, (each) => each / 1000 / grid.stepMs);
  const hasMemory = inOrder.some(({ samples }) => samples.some((each) => each.memory?.total));
  const meanMb = memory.map(([name, line]) => [name, Array.from(line, (mb) => mb / grid.stepMs)]);
  const provisionedGpuHours = gpuHours(provisioned);
  return {
    times: Array.from(provisioned, (_, index) => (fromMs + (index + 1) * grid.stepMs) / 1000),
    provisioned: mean(provisioned),
    bound: mean(bound),
    oracle: mean(oracle),
    delay: Array.from(delays, (each, at) => (answered[at] === 0 ? null : each / answered[at]!)),
    memory: hasMemory ? Object.fromEntries(meanMb) : undefined,
    totals: {
      provisionedGpuHours,
      heldGpuHours: gpuHours(held),
      cells: sum(answered),
      delay: sum(delays) / Math.max(1, sum(answered)),
      reservedGpuHours: gpuHours(reserved),
    },
  };
}

type Answered = Parameters<typeof startDelayMs>[0] & { readonly submittedAt: number };

/**
 * Computes cell delays, excluding time spent behind an earlier cell of the same notebook, which no
 * cluster could avoid.
 */
export class CellDelayCalculator {
  /** time at which each notebook's latest cell ended, by notebook */
  readonly #answeredAt = new Map<string | number, number>();

  /**
   * Returns how many ms the cluster delayed a cell's start. Call it for every cell, in the order in
   * which the cells ended.
   */
  of(notebook: string | number, cell: Answered, answeredAt: number): number {
    const behindMs = (this.#answeredAt.get(notebook) ?? cell.submittedAt) - cell.submittedAt;
    this.#answeredAt.set(notebook, answeredAt);
    return Math.max(0, startDelayMs(cell) - Math.max(0, behindMs));
  }
}

/**
 * Divides a time range into POINTS equal intervals, in which amounts such as GPU time are summed.
 */
class Grid {
  readonly #fromMs: number;
  readonly stepMs: number;

  constructor(fromMs: number, untilMs: number) {
    this.#fromMs = fromMs;
    this.stepMs = (untilMs - fromMs) / POINTS;
  }

  line(): Float64Array {
    return new Float64Array(POINTS);
  }

  /**
   * Index of the interval that contains `atMs`, or undefined if none does. Intervals include their
   * end but not their start. The epsilon keeps rounding from excluding the range's very end.
   */
  indexOf(atMs: number): number | undefined {
    const index = Math.ceil((atMs - this.#fromMs) / this.stepMs - 1e-6) - 1;
    return index < 0 || index >= POINTS ? undefined : index;
  }

  /** Spreads `amount` evenly over the time from `startMs` to `endMs`. */
  spread(line: Float64Array, startMs: number, endMs: number, amount: number): void {
    if (endMs <= startMs || amount === 0) return;
    const rate = amount / (endMs - startMs);
    const from = Math.max(0, (startMs - this.#fromMs) / this.stepMs);
    const to = Math.min(POINTS, (endMs - this.#fromMs) / this.stepMs);
    for (let index = Math.floor(from); index < to; index++) {
      const share = Math.min(to, index + 1) - Math.max(from, index);
      line[index]! += rate * share * this.stepMs;
    }
  }
}
