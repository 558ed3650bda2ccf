import { meanJobWaitMs, summaryValue } from '../../sim/record/measures.ts';
import { type ConfidenceInterval, measureRangeOf, tInterval } from '../statistics.ts';
import type { Point } from './drawing/panel-layout.ts';

/** The columns of a run's timeline.csv that figures plot; `report/load-run.ts` loads them. */

export interface TimelineColumns {
  readonly timeMs: Float64Array;
  readonly provisionedGpus: Float64Array;
  readonly allocatedGpus: Float64Array;
  readonly boundGpus: Float64Array;
  readonly demandedGpus: Float64Array;
  readonly subscriptionRatio: Float64Array;
  readonly subscriptionLimit: Float64Array;
  readonly sessionsOpen: Float64Array;
  readonly executionsRunning: Float64Array;
  readonly oracleGpus: Float64Array;
  readonly hosts: Float64Array;
}

/** The data of one run that figures are drawn from: its timeline, cell delays and summary. */
export interface RunPlotData {
  /**
   * The run's name in legends: its policy, plus any setting that distinguishes it from other runs.
   */
  readonly label: string;
  readonly policy: string;
  readonly replicas: number;
  readonly timeline: TimelineColumns;
  /** each completed cell's delay from submission until its code ran, in ascending order */
  readonly delaysMs: Float64Array;
  readonly tctsMs: Float64Array;
  /** the row of summary.csv; numbers where the column is numeric */
  readonly summary: Readonly<Record<string, string | number>>;
  /** the summaries of all seeds of this policy, from which figures draw their spread */
  readonly seeds?: readonly RunPlotData['summary'][];
  readonly money: MoneyRates;
}

/** The prices from which figures estimate the provider's cost and revenue over time. */
export interface MoneyRates {
  /** the provider's cost of a GPU-hour, $ */
  readonly costPerGpuHour: number;
  readonly userPriceFactor: number;
  readonly standbyRate: number;
}

/** At most `limit` indexes of 0 … n - 1, evenly spread, first and last included. */
export function downsampleIndexes(n: number, limit = 600): number[] {
  if (n <= limit) return Array.from({ length: n }, (_, i) => i);
  return Array.from({ length: limit }, (_, i) => Math.round((i * (n - 1)) / (limit - 1)));
}

/** Downsamples a step series to at most `limit` means over equal spans, preserving its area. */
export function downsampleMeans(timeMs: Float64Array, y: Float64Array, limit = 240): Point[] {
  const n = timeMs.length;
  const first = timeMs[0] ?? 0;
  const total = integrateHours(timeMs, y);
  if (n <= limit) return Array.from(timeMs, (x, i) => ({ x, y: y[i]! }));
  const points: Point[] = [];
  let from = 0;
  for (let slice = 1; slice <= limit; slice++) {
    const endMs = first + (slice * (timeMs[n - 1]! - first)) / limit;
    let to = from;
    while (to < n - 1 && timeMs[to + 1]! <= endMs) to++;
    if (timeMs[to] === timeMs[from]) continue;
    const hours = (timeMs[to]! - timeMs[from]!) / 3_600_000;
    points.push({ x: timeMs[from]!, y: (total[to]! - total[from]!) / hours });
    from = to;
  }
  points.push({ x: timeMs[n - 1]!, y: points.at(-1)!.y });
  return points;
}

/** Running integral of a sampled step series, in (unit of y) x hours. */
export function integrateHours(timeMs: Float64Array, y: Float64Array): Float64Array {
  const total = new Float64Array(timeMs.length);
  for (let i = 1; i < timeMs.length; i++) {
    total[i] = total[i - 1]! + (y[i - 1]! * (timeMs[i]! - timeMs[i - 1]!)) / 3_600_000;
  }
  return total;
}

/** The runs' shared time axis: in hours, or in days if the longest run exceeds five days. */
export function timeAxis(runs: readonly RunPlotData[]): { label: string; perMs: number } {
  const endMs = Math.max(0, ...runs.map((run) => run.timeline.timeMs.at(-1) ?? 0));
  const isLong = endMs > 5 * DAY_MS;
  return {
    label: `Time since the start of the trace (${isLong ? 'days' : 'hours'})`,
    perMs: isLong ? 1 / DAY_MS : 24 / DAY_MS,
  };
}

const DAY_MS = 86_400_000;

export function summaryNumberOf(run: RunPlotData, column: string): number {
  const value = run.summary[column];
  return typeof value === 'number' ? value : Number.NaN;
}

/** The noun for captions and axis labels: 'job' if all runs replay batch jobs, otherwise 'cell'. */
export function workUnitOfRuns(runs: readonly RunPlotData[]): 'job' | 'cell' {
  return runs.every(({ summary }) => Number.isFinite(meanJobWaitMs(summary))) ? 'job' : 'cell';
}

/** A column's mean over a run's seeds, with its interval; undefined with fewer than two values. */
export function seedIntervalOf(
  { seeds = [] }: RunPlotData,
  column: string,
): ConfidenceInterval | undefined {
  const values = seeds.map((summary) => summaryValue(summary, column));
  const interval = tInterval(values, measureRangeOf(column));
  return interval.count > 1 ? interval : undefined;
}
