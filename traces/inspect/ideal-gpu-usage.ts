import { assert } from '../../core/errors.ts';
import type { Trace } from '../native/trace.ts';

/**
 * The GPUs that would be busy if every cell of a trace had started at its submission with no delay
 * and run for its duration: a step function, right-continuous, 0 before the first step.
 */
export interface IdealGpuUsage {
  /** the times at which the number of busy GPUs changes, strictly ascending */
  readonly timesMs: Float64Array;
  /** milli-GPUs in use from `timesMs[i]` up to `timesMs[i + 1]`; the last is 0 */
  readonly gpuMillis: Float64Array;
}

/**
 * Computes a trace's ideal GPU use over time (the oracle), in which no cell ever waits. A cell
 * holds its GPUs over [submit, submit + duration / speed). O(n log n) in the number of cells.
 */
export function idealGpuUsageOf(trace: Trace, speed = 1): IdealGpuUsage {
  const { count, submitMs, durationMs, shape } = trace.cells;
  const { counts, codeOfShape } = gpuCounts(trace);
  const starts = new Float64Array(count);
  const ends = new Float64Array(count);
  let used = 0;
  for (let c = 0; c < count; c++) {
    const { gpuMillis } = trace.shapes[shape[c]!]!;
    const runMs = Math.round(durationMs[c]! / speed);
    if (runMs <= 0 || gpuMillis <= 0) continue;
    const code = codeOfShape[shape[c]!]!;
    starts[used] = submitMs[c]! * CODES + code;
    ends[used++] = (submitMs[c]! + runMs) * CODES + code;
  }
  return merge(starts.subarray(0, used).sort(), ends.subarray(0, used).sort(), counts);
}

/**
 * The most distinct GPU counts that a trace may have. Each start or end of a cell is packed into
 * one double as `time * CODES + index of its GPU count`, because doubles sort fast.
 */
const CODES = 2 ** 12;

/**
 * The distinct GPU requests of a trace in milli-GPUs, and for each entry of `trace.shapes` its
 * index in that list.
 */
function gpuCounts(trace: Trace): { counts: readonly number[]; codeOfShape: Uint16Array } {
  const counts = [...new Set(trace.shapes.map((shape) => shape.gpuMillis))];
  assert(counts.length <= CODES, `a trace with ${counts.length} different GPU counts`);
  const codeOfShape = Uint16Array.from(trace.shapes, (shape) => counts.indexOf(shape.gpuMillis));
  return { counts, codeOfShape };
}

/** Merges the cells' sorted starts and ends into a step function of the busy milli-GPUs. */
function merge(starts: Float64Array, ends: Float64Array, counts: readonly number[]): IdealGpuUsage {
  const times = new Float64Array(2 * starts.length);
  const sums = new Float64Array(2 * starts.length);
  let kept = 0;
  let sum = 0;
  let before = 0;
  let s = 0;
  for (let e = 0; e < ends.length;) {
    const start = s < starts.length ? starts[s]! : Number.POSITIVE_INFINITY;
    const edge = Math.min(start, ends[e]!);
    const at = Math.floor(edge / CODES);
    const gpuMillis = counts[edge - at * CODES]!;
    if (edge === start) {
      sum += gpuMillis;
      s++;
    } else {
      sum -= gpuMillis;
      e++;
    }
    if (kept > 0 && times[kept - 1] === at) {
      sums[kept - 1] = sum;
    } else {
      if (kept > 0 && sums[kept - 1] === before) kept--;
      before = kept === 0 ? 0 : sums[kept - 1]!;
      times[kept] = at;
      sums[kept++] = sum;
    }
  }
  if (kept > 0 && sums[kept - 1] === before) kept--;
  return { timesMs: times.slice(0, kept), gpuMillis: sums.slice(0, kept) };
}

/** Thousandths of a GPU that would be in use at time `atMs` if no cell ever waited. */
export function idealGpuMillisAt(oracle: IdealGpuUsage, atMs: number): number {
  const i = lastAtOrBefore(oracle.timesMs, atMs);
  return i < 0 ? 0 : oracle.gpuMillis[i]!;
}

/** The busy GPUs integrated over [0, untilMs), in GPU-ms (1 GPU busy for 1 ms). */
export function idealGpuMs(oracle: IdealGpuUsage, untilMs: number): number {
  return integrate(oracle, untilMs, (gpuMillis) => gpuMillis / 1000);
}

/**
 * The integral over [0, untilMs) in GPU-ms when only whole hosts of `gpusPerHost` GPUs can be had:
 * at each moment the GPUs in use are rounded up to a multiple of `gpusPerHost`.
 */
export function idealWholeHostGpuMs(
  oracle: IdealGpuUsage,
  untilMs: number,
  gpusPerHost: number,
): number {
  return integrate(oracle, untilMs, (gpuMillis) => gpusRoundedUpToHosts(gpuMillis, gpusPerHost));
}

/** Rounds a demand in thousandths of a GPU up to whole hosts, and returns their number of GPUs. */
export function gpusRoundedUpToHosts(gpuMillis: number, gpusPerHost: number): number {
  return Math.ceil(gpuMillis / (1000 * gpusPerHost)) * gpusPerHost;
}

/** The most milli-GPUs in use at one moment. */
export function idealPeakGpuMillis(oracle: IdealGpuUsage): number {
  let peak = 0;
  for (const gpuMillis of oracle.gpuMillis) if (gpuMillis > peak) peak = gpuMillis;
  return peak;
}

function integrate(
  oracle: IdealGpuUsage,
  untilMs: number,
  gpusOf: (gpuMillis: number) => number,
): number {
  const { timesMs, gpuMillis } = oracle;
  let sum = 0;
  for (let i = 0; i + 1 < timesMs.length && timesMs[i]! < untilMs; i++) {
    const from = Math.max(0, timesMs[i]!);
    const to = Math.min(untilMs, timesMs[i + 1]!);
    if (to > from) sum += (to - from) * gpusOf(gpuMillis[i]!);
  }
  return sum;
}

/** Index of the last entry of ascending `times` that is at most `atMs`; -1 if there is none. */
function lastAtOrBefore(times: Float64Array, atMs: number): number {
  let low = 0;
  let high = times.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (times[middle]! <= atMs) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}
