import { NbosError } from '../../core/errors.ts';
import { defaultResourcesForGpus, type ResourceVector } from '../../core/state/resources.ts';
import { growableFloat64, growableUint16, growableUint32 } from '../../util/growable-array.ts';
import type { SessionInput, TraceBuilder } from '../native/trace-builder.ts';
import { MS_PER_S } from './gpu-and-time-fields.ts';
import type { ImportOptions } from './import-options.ts';
import type { ImportContext } from './importer.ts';

/** GPU utilisation samples, and their conversion into cells. */

/** The samples of one metric (GPU, CPU or memory use), as parallel arrays in file order. */
export class MetricSamples {
  readonly pod = growableUint32();
  readonly timeMs = growableFloat64();
  readonly gpu = growableUint16();
  readonly value = growableFloat64();

  /**
   * Groups the samples by pod: returns each pod's sample indexes, sorted by time and then by GPU.
   */
  byPod(pods: number): Uint32Array[] {
    const count = this.pod.length;
    const first = new Uint32Array(pods + 1);
    for (let i = 0; i < count; i++) first[this.pod.data[i]! + 1]!++;
    for (let p = 0; p < pods; p++) first[p + 1]! += first[p]!;
    const next = first.slice(0, pods);
    const order = new Uint32Array(count);
    for (let i = 0; i < count; i++) order[next[this.pod.data[i]!]!++] = i;
    const time = this.timeMs.data;
    const gpu = this.gpu.data;
    return Array.from({ length: pods }, (_, p) => {
      const own = order.subarray(first[p], first[p + 1]);
      return own.sort((a, b) => time[a]! - time[b]! || gpu[a]! - gpu[b]!);
    });
  }

  /**
   * Removes duplicates from `order`, a list of sample indexes sorted by time and GPU. Of several
   * samples with the same time and GPU, the one with the highest value is kept.
   */
  distinct(order: Uint32Array): Uint32Array {
    const [time, gpu, value] = [this.timeMs.data, this.gpu.data, this.value.data];
    const kept = new Uint32Array(order.length);
    let count = 0;
    for (const i of order) {
      const last = kept[count - 1]!;
      if (count === 0 || time[i] !== time[last] || gpu[i] !== gpu[last]) kept[count++] = i;
      else if (value[i]! > value[last]!) kept[count - 1] = i;
    }
    return kept.subarray(0, count);
  }

  /** The positions in `order`, which is sorted by time, whose samples lie in [fromMs, toMs). */
  between(order: Uint32Array, fromMs: number, toMs: number): Uint32Array {
    const firstAt = (ms: number): number => {
      let [low, high] = [0, order.length];
      while (low < high) {
        const middle = (low + high) >>> 1;
        if (this.timeMs.data[order[middle]!]! < ms) low = middle + 1;
        else high = middle;
      }
      return low;
    };
    return order.subarray(firstAt(fromMs), firstAt(toMs));
  }
}

/**
 * The sampling interval in ms: --raw-interval, else the most common step between a GPU's samples.
 */
export function samplingIntervalMs(
  context: ImportContext,
  samples: MetricSamples,
  orders: Uint32Array[],
): number {
  const told = context.options.rawIntervalS * MS_PER_S;
  if (told > 0) return told;
  const counts = new Map<number, number>();
  for (const order of orders) {
    const last = new Map<number, number>();
    for (const i of order) {
      const gpu = samples.gpu.data[i]!;
      const time = samples.timeMs.data[i]!;
      const before = last.get(gpu);
      if (before !== undefined) counts.set(time - before, (counts.get(time - before) ?? 0) + 1);
      last.set(gpu, time);
    }
  }
  counts.delete(0);
  const [step] = [...counts].sort((a, b) => b[1] - a[1] || a[0] - b[0])[0] ?? [];
  if (step === undefined)
    throw new NbosError(
      'trace-bad-value',
      `${context.path}: too few samples to tell the time between them`,
      'Name it with --raw-interval.',
    );
  context.notes.add(
    'interval-inferred',
    `the time between samples is taken as ${step / MS_PER_S} s (--raw-interval sets it)`,
    context.path,
  );
  return step;
}

/** The GPU utilisation samples from which `addSampledSession` builds one session. */
export interface SessionGpuSamples {
  readonly samples: MetricSamples;
  /** indexes into `samples` of this session's GPU samples, sorted by time */
  readonly own: Uint32Array;
  readonly intervalMs: number;
  /** for each sample: the fraction of the GPU that the session holds; default 1 */
  readonly shares?: Float64Array;
}

/**
 * The resource request for the sum of these GPU fractions. A sum above 1 is rounded to whole GPUs.
 */
function shapeOf(parts: Iterable<number>): ResourceVector {
  const gpus = [...parts].reduce((sum, part) => sum + part, 0);
  const millis = Math.floor(gpus * 1_000 + 1e-6);
  return defaultResourcesForGpus(millis > 1_000 ? Math.round(gpus) * 1_000 : millis);
}

/**
 * Adds a session that requests all GPUs seen in its samples. Each stretch of samples with a
 * utilisation above --raw-threshold becomes a cell. Short idle gaps stay inside the cell; at a
 * longer gap, the cell ends with the first idle sample.
 */
export function addSampledSession(
  builder: TraceBuilder,
  options: ImportOptions,
  { samples, own, intervalMs, shares }: SessionGpuSamples,
  span: Omit<SessionInput, 'shape'>,
): void {
  const { timeMs, gpu, value } = samples;
  const seen = new Map<number, number>();
  for (const i of own)
    seen.set(gpu.data[i]!, Math.max(seen.get(gpu.data[i]!) ?? 0, shares?.[i] ?? 1));
  const session = builder.addSession({ ...span, shape: shapeOf(seen.values()) });
  const bridge = (options.rawBridgeSamples + 1.5) * intervalMs;
  let submitMs = -1;
  let lastActive = -1;
  /** for each GPU: the current cell's number of busy samples, and the sum of their GPU fractions */
  const busy = new Map<number, { samples: number; shares: number }>();
  let sum = 0;
  let count = 0;
  const close = (endMs: number): void => {
    builder.addCell({
      session,
      submitMs,
      durationMs: Math.min(endMs, span.endMs) - submitMs,
      shape: shapeOf(Array.from(busy.values(), (use) => use.shares / use.samples)),
      utilizationPct: Math.round(sum / count),
    });
    submitMs = -1;
    busy.clear();
    sum = count = 0;
  };
  /**
   * Time of the first sample after the latest busy GPU sample; -1 if there is none yet. The current
   * cell ends at that time if the GPUs stay idle.
   */
  let firstIdle = -1;
  const endOf = (): number => {
    const due = lastActive + Math.round(intervalMs);
    return firstIdle >= 0 && firstIdle < lastActive + 1.5 * intervalMs ? firstIdle : due;
  };
  for (const i of own) {
    const time = timeMs.data[i]!;
    if (submitMs >= 0 && time > lastActive && firstIdle < 0) firstIdle = time;
    if (value.data[i]! <= options.rawThresholdPct) continue;
    if (submitMs >= 0 && time - lastActive >= bridge) close(endOf());
    if (submitMs < 0) submitMs = time;
    lastActive = time;
    firstIdle = -1;
    const use = busy.get(gpu.data[i]!) ?? { samples: 0, shares: 0 };
    use.samples++;
    use.shares += shares?.[i] ?? 1;
    busy.set(gpu.data[i]!, use);
    sum += value.data[i]!;
    count++;
  }
  if (submitMs >= 0) close(endOf());
}

/** Splits sample indexes, which are sorted by time, wherever more than `gapMs` passes. */
export function splitAtGaps(order: Uint32Array, time: Float64Array, gapMs: number): Uint32Array[] {
  const parts: Uint32Array[] = [];
  for (let from = 0, to = 1; to <= order.length; to++) {
    if (to < order.length && time[order[to]!]! - time[order[to - 1]!]! <= gapMs) continue;
    parts.push(order.subarray(from, to));
    from = to;
  }
  return parts;
}
