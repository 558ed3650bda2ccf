import {
  busyShares,
  cellGapsOf,
  gpuCountChangeShare,
  gpuTimeOf,
  longestCellsTimeShare,
  meanCellGapBySessionSize,
  openSessionsOverTime,
  type StepFunction,
  submissionDispersionIndex,
  timeWeightedQuantiles,
} from '../native/gaps-and-busy-shares.ts';
import { sortedSessionGpuMemoryMb } from '../native/gpu-memory.ts';
import { mean, quantileSorted, sortedCopy } from '../native/quantiles.ts';
import type { Trace } from '../native/trace.ts';
import { idealGpuMs, idealGpuUsageOf, idealWholeHostGpuMs } from './ideal-gpu-usage.ts';
import { type ClusterSize, type TraceWarning, traceWarningsOf } from './trace-warnings.ts';

export type { ClusterSize, TraceWarning } from './trace-warnings.ts';

/** Probabilities of the quantiles in every distribution, in order. */
export const DESCRIBED_QUANTILES = [0.05, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99] as const;

/** Summary statistics of one quantity of a trace, such as the duration of its cells. */
export interface Distribution {
  readonly measure: string;
  readonly unit: string;
  /** sample size of the distribution; 0 for a quantity measured over time, such as busy GPUs */
  readonly count: number;
  readonly mean: number;
  /** the value at each probability of DESCRIBED_QUANTILES; NaN if there are no values */
  readonly quantiles: readonly number[];
  readonly max: number;
}

/** A trace's GPU demand relative to the capacity of a given cluster. */
export interface OfferedLoad extends ClusterSize {
  /** the trace's time-averaged busy GPUs, as a share of the cluster's GPUs */
  readonly busyShare: number;
  readonly peakBusyShare: number;
  /** the time-averaged GPUs that open sessions reserve, as a share of the cluster's GPUs */
  readonly reservedShare: number;
  readonly peakReservedShare: number;
}

/** The statistics of a trace that `nbos trace describe` prints. */
export interface TraceDescription {
  readonly name: string;
  readonly source: string;
  readonly sessions: number;
  readonly sessionsWithoutCells: number;
  readonly cells: number;
  readonly hours: number;
  readonly distributions: readonly Distribution[];
  /** for each GPU count, in ascending order: the fraction of the trace's cells that request it */
  readonly gpuShares: readonly { readonly gpus: number; readonly share: number }[];
  /**
   * Among sessions that have cells, the share in which not all cells use the same number of GPUs.
   */
  readonly gpuChangeShare: number;
  /** fraction of the trace's total run time that is spent in the longest 1 % of its cells */
  readonly topPercentShare: number;
  /**
   * Burstiness of the trace: variance over mean of the number of cells submitted per minute, hour
   * and day. Random (Poisson) arrivals give 1.
   */
  readonly dispersion: { readonly minute: number; readonly hour: number; readonly day: number };
  /**
   * Mean minutes between consecutive cell submissions of a session. Has one value for each group of
   * sessions in SESSION_SIZE_QUANTILES, from those with the fewest cells to those with the most.
   */
  readonly meanGapBySize: readonly number[];
  readonly busyGpuHours: number;
  readonly reservedGpuHours: number;
  /**
   * GPU-hours needed if every cell started on submission, with the busy GPUs at each moment rounded
   * up to whole hosts (by default of 8 GPUs).
   */
  readonly wholeHostGpuHours: number;
  readonly load?: OfferedLoad;
  readonly warnings: readonly TraceWarning[];
}

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;
const DEFAULT_GPUS_PER_HOST = 8;

/** Computes a trace's statistics and, if `cluster` is given, the trace's load on that cluster. */
export function describeTrace(trace: Trace, cluster?: ClusterSize): TraceDescription {
  const { sessions, cells, endMs } = trace;
  const oracle = idealGpuUsageOf(trace);
  const open = openSessionsOverTime(trace);
  const busy: StepFunction = { timesMs: oracle.timesMs, values: oracle.gpuMillis };
  const reserved: StepFunction = { timesMs: open.timesMs, values: open.gpuMillis };
  const gaps = cellGapsOf(trace);
  const gpus = Float64Array.from(cells.shape, (shape) => trace.shapes[shape]!.gpuMillis / 1000);
  const sizes = Float64Array.from(
    { length: sessions.count },
    (_, s) => sessions.firstCell[s + 1]! - sessions.firstCell[s]!,
  );
  const lives = sessions.endMs.map((end, s) => end - sessions.startMs[s]!);
  const memory = Float64Array.from(sortedSessionGpuMemoryMb(trace));
  const over = [
    overTime('open sessions', 'sessions', open, 1, endMs),
    overTime('reserved GPUs', 'GPUs', reserved, 1000, endMs),
    overTime('busy GPUs', 'GPUs', busy, 1000, endMs),
  ] as const;
  const { busyGpuMs, reservedGpuMs } = gpuTimeOf(trace);
  const gpusPerHost = cluster?.gpusPerHost || DEFAULT_GPUS_PER_HOST;
  return {
    name: trace.name,
    source: trace.source,
    sessions: sessions.count,
    sessionsWithoutCells: sizes.filter((size) => size === 0).length,
    cells: cells.count,
    hours: endMs / HOUR_MS,
    distributions: [
      ofValues('cell duration', 'min', cells.durationMs, MINUTE_MS),
      ofValues('gap between submissions', 'min', gaps.gapMs, MINUTE_MS),
      ofValues('think time', 'min', gaps.thinkMs, MINUTE_MS),
      ofValues('GPUs of a cell', 'GPUs', gpus, 1),
      ofValues('cells of a session', 'cells', sizes, 1),
      ofValues('life of a session', 'h', lives, HOUR_MS),
      ofValues('busy share of a session', '', busyShares(trace), 1),
      ...over,
      ...(memory.length > 0 ? [ofValues('GPU memory of a session', 'GB', memory, 1000)] : []),
    ],
    gpuShares: sharesOf(gpus),
    gpuChangeShare: gpuCountChangeShare(trace),
    topPercentShare: longestCellsTimeShare(trace),
    dispersion: {
      minute: submissionDispersionIndex(trace, MINUTE_MS),
      hour: submissionDispersionIndex(trace, HOUR_MS),
      day: submissionDispersionIndex(trace, DAY_MS),
    },
    meanGapBySize: meanCellGapBySessionSize(trace),
    busyGpuHours: idealGpuMs(oracle, endMs) / HOUR_MS,
    reservedGpuHours: reservedGpuMs / HOUR_MS,
    wholeHostGpuHours: idealWholeHostGpuMs(oracle, endMs, gpusPerHost) / HOUR_MS,
    ...(cluster && { load: loadOf(cluster, endMs, busyGpuMs, reservedGpuMs, over[2], over[1]) }),
    warnings: traceWarningsOf(trace, cluster),
  };
}

function ofValues(
  measure: string,
  unit: string,
  values: Float64Array,
  scale: number,
): Distribution {
  const sorted = sortedCopy(values);
  return {
    measure,
    unit,
    count: values.length,
    mean: mean(sorted) / scale,
    quantiles: DESCRIBED_QUANTILES.map((p) => quantileSorted(sorted, p) / scale),
    max: (sorted.at(-1) ?? Number.NaN) / scale,
  };
}

function overTime(
  measure: string,
  unit: string,
  steps: StepFunction,
  scale: number,
  endMs: number,
): Distribution {
  let area = 0;
  for (let i = 0; i < steps.timesMs.length; i++) {
    const to = Math.min(endMs, steps.timesMs[i + 1] ?? endMs);
    area += Math.max(0, to - steps.timesMs[i]!) * steps.values[i]!;
  }
  const quantiles = timeWeightedQuantiles(steps, endMs, [...DESCRIBED_QUANTILES, 1]);
  return {
    measure,
    unit,
    count: 0,
    mean: area / endMs / scale,
    quantiles: quantiles.slice(0, -1).map((value) => value / scale),
    max: quantiles.at(-1)! / scale,
  };
}

function sharesOf(gpus: Float64Array): { gpus: number; share: number }[] {
  const counts = new Map<number, number>();
  for (const g of gpus) counts.set(g, (counts.get(g) ?? 0) + 1);
  return [...counts]
    .sort(([a], [b]) => a - b)
    .map(([g, count]) => ({ gpus: g, share: count / gpus.length }));
}

function loadOf(
  cluster: ClusterSize,
  endMs: number,
  busyGpuMs: number,
  reservedGpuMs: number,
  busy: Distribution,
  reserved: Distribution,
): OfferedLoad {
  const capacity = cluster.hosts * cluster.gpusPerHost;
  return {
    ...cluster,
    busyShare: busyGpuMs / endMs / capacity,
    peakBusyShare: busy.max / capacity,
    reservedShare: reservedGpuMs / endMs / capacity,
    peakReservedShare: reserved.max / capacity,
  };
}
