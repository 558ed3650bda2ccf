import { hashFourIntegers } from '../../core/hash.ts';
import { quantileSorted, sortedCopy } from '../../traces/native/quantiles.ts';

const STREAM = 0x626f6f74;
const RESAMPLES = 2_000;

/**
 * Percentile bootstrap bounds of a statistic that is no mean, such as a ratio or a pooled quantile;
 * NaN for fewer than two values. With few values they cover less than the nominal 95 %.
 */
export function bootstrapBounds(
  values: ArrayLike<number>,
  statistic: (resample: Float64Array) => number,
): { low: number; high: number } {
  const count = values.length;
  if (count < 2) return { low: Number.NaN, high: Number.NaN };
  const found = new Float64Array(RESAMPLES);
  const resample = new Float64Array(count);
  for (let b = 0; b < RESAMPLES; b++) {
    for (let i = 0; i < count; i++)
      resample[i] = values[Math.floor((hashFourIntegers(1, STREAM, b, i) / 2 ** 32) * count)]!;
    found[b] = statistic(resample);
  }
  const sorted = sortedCopy(found);
  return { low: quantileSorted(sorted, 0.025), high: quantileSorted(sorted, 0.975) };
}
