import type { ConfidenceInterval } from '../statistics.ts';

const TIME_UNITS = [
  { unit: 'hours', ms: 3_600_000 },
  { unit: 'minutes', ms: 60_000 },
  { unit: 'seconds', ms: 1_000 },
] as const;

/** The unit in which a figure's panel shows these times, given in ms, and the conversion to it. */
export function timeUnitFor(times: readonly ConfidenceInterval[]): {
  readonly unit: string;
  readonly scale: (time: ConfidenceInterval) => ConfidenceInterval;
} {
  const longestMs = Math.max(...times.map(({ mean }) => mean || 0));
  const { unit, ms } = TIME_UNITS.find((each) => longestMs >= 2 * each.ms) ?? TIME_UNITS[2];
  return {
    unit,
    scale: ({ mean, low, high, count }) => ({
      mean: mean / ms,
      low: low / ms,
      high: high / ms,
      count,
    }),
  };
}
