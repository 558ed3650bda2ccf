import { unitOf } from '../../core/record/columns.ts';
import {
  type Measure,
  measureNamed,
  summaryValue,
  workGpuHours,
} from '../../sim/record/measures.ts';
import type { Summary } from '../../sim/record/summary.ts';
import { bootstrapInterval, tInterval } from '../statistics.ts';
import type { ComparedMeasure } from './comparison.ts';

/**
 * Old names of measures, with their replacements. Results keep them because users' programs read
 * them.
 */
export const DEPRECATED_MEASURES = [
  { name: 'committed_gpu_hours', use: 'bound_gpu_hours' },
  { name: 'saved_pct', use: 'saved_share' },
  { name: 'cost_lower_pct', use: 'saved_cost_share' },
  { name: 'not_completed_pct', use: 'not_completed_share' },
] as const;

/**
 * Deprecated savings measures always compare with this policy, even if it is not listed first. They
 * have no value if the policy was not run.
 */
export const RESERVATION = 'reservation';

/**
 * A metric with an explicit unit. Deprecated results use seconds and percent, not ms and fractions.
 */
export interface MeasureWithUnit extends Measure {
  readonly unit: string;
}

/**
 * Copies the measure `present` under the name `name`, converting ms to seconds and shares to
 * percent.
 */
function converted(name: string, present: Measure): MeasureWithUnit {
  const own = unitOf(present.name);
  const [unit, factor] = own === 'ms' ? ['s', 1e-3] : own === 'share' ? ['%', 100] : [own, 1];
  return { ...present, name, unit, of: (run, baseline) => factor * present.of(run, baseline) };
}

const COMMITTED: MeasureWithUnit = {
  name: 'committed_gpu_hours',
  label: 'GPU-hours committed',
  unit: 'GPU-hours',
  of: (run) => summaryValue(run, 'committed_gpu_hours'),
};
const SAVED_PCT = converted('saved_pct', measureNamed('saved_share'));
const COST_LOWER_PCT = converted('cost_lower_pct', measureNamed('saved_cost_share'));

/** Deprecated metrics that every policy comparison still reports, for users' older programs. */
export const COMPARED: readonly MeasureWithUnit[] = [COMMITTED, SAVED_PCT, COST_LOWER_PCT];

/** The measures of differences.csv, in the order of its rows. */
export const IN_DIFFERENCES: readonly MeasureWithUnit[] = [
  'provisioned_gpu_hours',
  COMMITTED,
  'saved_gpu_hours',
  SAVED_PCT,
  'delay_p50_ms',
  'delay_p95_ms',
  'delay_p99_ms',
  'tct_p50_ms',
  'tct_p95_ms',
  'tct_p99_ms',
  'immediate_share',
  'reuse_share',
  'migrations',
  'cold_starts',
  'utilization',
  'subscription_ratio_max',
  'cost',
  'revenue',
  'margin',
  COST_LOWER_PCT,
].map((each) => (typeof each === 'string' ? converted(each, measureNamed(each)) : each));

export interface SeededRun {
  readonly policy: string;
  readonly summary: Summary;
}

export interface Measured extends Omit<ComparedMeasure, 'measure'> {
  /**
   * True if the metric is a saving against the `reservation` policy and, for some seed, the two
   * policies' completed GPU-hours of work differ by more than 1 %.
   */
  readonly workDiffers: boolean;
}

const SAME_WORK = 0.01;

/**
 * Statistics of a measure over one policy's seeds, with savings taken against `reservation`. `runs`
 * must be ordered by policy, then by seed.
 */
export function measuredAgainstReservation(
  measure: Measure,
  policy: string,
  runs: readonly SeededRun[],
): Measured {
  const summariesOf = (wanted: string) =>
    runs.filter((run) => run.policy === wanted).map(({ summary }) => summary);
  const reserved = summariesOf(RESERVATION);
  const valuesOf = (wanted: string) =>
    summariesOf(wanted).map((summary, seed) => measure.of(summary, reserved[seed]));
  const [values, first] = [valuesOf(policy), valuesOf(runs[0]!.policy)];
  const differs = (summary: Summary, seed: number): boolean => {
    const work = workGpuHours(reserved[seed]);
    return Math.abs(workGpuHours(summary) - work) > SAME_WORK * work;
  };
  return {
    t: tInterval(values),
    value: bootstrapInterval(values),
    difference: bootstrapInterval(values.map((value, seed) => value - first[seed]!)),
    min: Math.min(...values),
    max: Math.max(...values),
    workDiffers: measure.needsSameWork === true && summariesOf(policy).some(differs),
  };
}
