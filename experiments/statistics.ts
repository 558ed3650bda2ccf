import jStat from 'jstat';
import { unitOf } from '../core/record/columns.ts';
import { mean as meanOf } from '../traces/native/quantiles.ts';

/**
 * A mean and its confidence interval. For a sample of one value, `low` and `high` are NaN; for an
 * empty sample, `mean` is NaN too.
 */
export interface ConfidenceInterval {
  readonly mean: number;
  readonly low: number;
  readonly high: number;
  /** sample size: the number of values from which the mean was computed */
  readonly count: number;
}

/** The values that a measure can take. */
export interface ValueRange {
  readonly min: number;
  readonly max: number;
}

export const UNBOUNDED_RANGE: ValueRange = {
  min: Number.NEGATIVE_INFINITY,
  max: Number.POSITIVE_INFINITY,
};
const CONFIDENCE = 0.95;

/** The range of a column of summary.csv, or of a measure derived from it. */
export function measureRangeOf(name: string): ValueRange {
  const canBeNegative = name.startsWith('saved_') || name === 'margin';
  const isFraction = unitOf(name) === 'share' || name === 'knows_future';
  return {
    min: canBeNegative ? UNBOUNDED_RANGE.min : 0,
    max: isFraction ? 1 : UNBOUNDED_RANGE.max,
  };
}

/**
 * Student's 95 % confidence interval of a mean, cut off where the measure cannot go. Values that
 * are not finite, as of a run with nothing to measure, are left out.
 */
export function tInterval(all: readonly number[], range = UNBOUNDED_RANGE): ConfidenceInterval {
  const values = all.filter(Number.isFinite);
  const count = values.length;
  const mean = meanOf(values);
  if (count < 2) return { mean, low: Number.NaN, high: Number.NaN, count };
  const t = jStat.studentt.inv((1 + CONFIDENCE) / 2, count - 1);
  const half = (t * jStat.stdev(values, true)) / Math.sqrt(count);
  const low = Math.min(mean, Math.max(range.min, mean - half));
  const high = Math.max(mean, Math.min(range.max, mean + half));
  return { mean, low, high, count };
}

/**
 * The interval of the mean of `own - other`, where values at the same index share a seed. A pair
 * shares its random numbers, so the differences vary less than the values do.
 */
export function pairedInterval(
  own: readonly number[],
  other: readonly number[],
  { min, max } = UNBOUNDED_RANGE,
): ConfidenceInterval {
  const differences = own.map((value, seed) => value - other[seed]!);
  return tInterval(differences, { min: min - max, max: max - min });
}

/** Whether the interval of a difference includes zero. One seed has no interval, and so no tie. */
export function isTie({ low, high }: ConfidenceInterval): boolean {
  return low <= 0 && high >= 0;
}

export interface CurvePoint {
  readonly x: number;
  readonly y: number;
}

/**
 * The empirical distribution function of `sorted` with at most about `limit` points: evenly spaced
 * in rank, and closer in both tails, so that a figure shows p99.9 as well as the middle.
 */
export function downsampledCdf(sorted: ArrayLike<number>, limit = 300): CurvePoint[] {
  const n = sorted.length;
  if (n === 0) return [];
  const ranks = new Set<number>([0, n - 1]);
  for (let i = 0; i < limit; i++) {
    const share = (i + 0.5) / limit;
    // Alternate between evenly spaced quantiles and cosine-spaced quantiles, which lie closer
    // together in both tails of the distribution.
    const eased = i % 2 === 0 ? share : (1 - Math.cos(Math.PI * share)) / 2;
    ranks.add(Math.min(n - 1, Math.floor(eased * n)));
  }
  const points: CurvePoint[] = [];
  for (const rank of [...ranks].sort((a, b) => a - b)) {
    points.push({ x: sorted[rank]!, y: (rank + 1) / n });
  }
  return points;
}
