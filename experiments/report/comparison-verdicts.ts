import { isTie, pairedInterval } from '../statistics.ts';
import { type ComparedPolicy, type Comparison, findComparedMeasure } from './comparison.ts';

/** The fields of a verdict in which sentences compare policies, with their measures. */
const COMPARED = {
  gpuHours: 'paid_gpu_hours',
  medianDelayMs: 'delay_p50_ms',
  p99DelayMs: 'delay_p99_ms',
  meanTctMs: 'tct_mean_ms',
  p99TctMs: 'tct_p99_ms',
  meanJobWaitMs: 'job_wait_mean_ms',
  longestWaitMs: 'wait_max_ms',
  dailyLostMinutes: 'daily_lost_minutes',
  worstUserDailyLostMinutes: 'worst_user_daily_lost_minutes',
} as const;

export type ComparedField = keyof typeof COMPARED;

/**
 * A policy's headline results, for sentences such as "notebookos needed 58 % fewer GPU-hours than
 * reservation for the same work; half of the cells started within 0.2 s". Values are means over
 * seeds, or NaN if unavailable.
 */
export interface Verdict {
  readonly policy: string;
  /** name of the baseline policy of the comparison; equals `policy` for the baseline itself */
  readonly baseline: string;
  /** the trace, cluster and options that distinguish this comparison within the report */
  readonly setting: string;
  readonly gpuHours: number;
  /** share of `gpuHours` in which cells ran, 0 … 1 */
  readonly utilization: number;
  /** share of the baseline's GPU-hours that this policy saves; negative if it uses more */
  readonly savedShare: number;
  /**
   * Whether the policy completed the same work as the baseline; if not, `savedShare` needs a
   * caveat.
   */
  readonly isSameWork: boolean;
  /** half of the cells started within this time */
  readonly medianDelayMs: number;
  /** 95 % of the cells started within this time of their submission; absent in older reports */
  readonly p95DelayMs?: number;
  readonly p99DelayMs?: number;
  readonly meanTctMs?: number;
  readonly p99TctMs?: number;
  /** suspensions included; a number only if the work consists of batch jobs */
  readonly meanJobWaitMs?: number;
  /** the longest wait of one cell, suspensions included; absent in older reports */
  readonly longestWaitMs?: number;
  /** minutes waited per user and day, suspension included; absent in older reports */
  readonly dailyWaitMinutes?: number;
  readonly worstUserDailyWaitMinutes?: number;
  /** the same with slowdown and repeated cells; absent in older reports */
  readonly dailyLostMinutes?: number;
  readonly worstUserDailyLostMinutes?: number;
  /** the policy was given each cell's run time in advance, which no live system knows */
  readonly knowsFuture?: boolean;
  /** how often a user returned to find that the idle kernel was stopped and its variables lost */
  readonly stateLosses?: number;
  /** absent in older reports */
  readonly seeds?: number;
  /** true for a run of `nbos simulate` or `nbos step`, which cannot run several seeds */
  readonly isSingleRun?: boolean;
  /**
   * For each field, the policies from which this one cannot be told apart: the 95 % interval of
   * their difference includes zero. Absent in older reports.
   */
  readonly ties?: Readonly<Partial<Record<ComparedField, readonly string[]>>>;
  /** sentences for the report about cells that this policy finished late or not at all */
  readonly remarks: readonly string[];
}

/**
 * The headline results of every policy in every comparison. Each comparison's baseline comes first.
 */
export function verdictsOf(comparisons: readonly Comparison[]): Verdict[] {
  return comparisons.flatMap((comparison) => {
    const { baseline, policies, seeds } = comparison;
    const setting = comparisonLabel(comparison, comparisons);
    return policies.map((compared) => ({
      policy: compared.policy,
      baseline,
      setting,
      gpuHours: findComparedMeasure(compared, 'paid_gpu_hours').value.mean,
      utilization: findComparedMeasure(compared, 'utilization').value.mean,
      savedShare: findComparedMeasure(compared, 'saved_share').value.mean,
      isSameWork: compared.isSameWork,
      medianDelayMs: findComparedMeasure(compared, 'delay_p50_ms').value.mean,
      p95DelayMs: findComparedMeasure(compared, 'delay_p95_ms').value.mean,
      p99DelayMs: findComparedMeasure(compared, 'delay_p99_ms').value.mean,
      meanTctMs: findComparedMeasure(compared, 'tct_mean_ms').value.mean,
      p99TctMs: findComparedMeasure(compared, 'tct_p99_ms').value.mean,
      meanJobWaitMs: findComparedMeasure(compared, 'job_wait_mean_ms').value.mean,
      longestWaitMs: findComparedMeasure(compared, 'wait_max_ms').value.mean,
      dailyWaitMinutes: findComparedMeasure(compared, 'daily_wait_minutes').value.mean,
      worstUserDailyWaitMinutes: findComparedMeasure(compared, 'worst_user_daily_wait_minutes')
        .value.mean,
      dailyLostMinutes: findComparedMeasure(compared, 'daily_lost_minutes').value.mean,
      worstUserDailyLostMinutes: findComparedMeasure(compared, 'worst_user_daily_lost_minutes')
        .value.mean,
      knowsFuture: findComparedMeasure(compared, 'knows_future').max > 0,
      stateLosses: findComparedMeasure(compared, 'state_losses').value.mean,
      seeds,
      ties: tiesOf(compared, policies),
      remarks: compared.remarks,
    }));
  });
}

function tiesOf(own: ComparedPolicy, all: readonly ComparedPolicy[]): NonNullable<Verdict['ties']> {
  const others = all.filter((other) => other !== own);
  const tied = (name: string): string[] =>
    others
      .filter((other) =>
        isTie(
          pairedInterval(
            findComparedMeasure(own, name).bySeed,
            findComparedMeasure(other, name).bySeed,
          ),
        ),
      )
      .map(({ policy }) => policy);
  return Object.fromEntries(Object.entries(COMPARED).map(([field, name]) => [field, tied(name)]));
}

type Setting = Pick<Comparison, 'trace' | 'cluster' | 'options'>;

/**
 * Builds a label that tells one comparison from the others in `among`. The label lists the
 * comparison's trace, cluster and options, except for what all comparisons share.
 */
export function comparisonLabel(setting: Setting, among: readonly Setting[]): string {
  return (['trace', 'cluster', 'options'] as const)
    .filter((part) => among.some((other) => other[part] !== setting[part]))
    .map((part) => {
      const all = among.map((other) => termsOf(other[part]));
      const terms = termsOf(setting[part]);
      const own = terms.filter((term) => !all.every((each) => each.includes(term)));
      return (own.join(' ') || terms[0] || 'no options').replace('arrivalRate=', 'arrival rate ');
    })
    .join(', ');
}

/** Splits a default label, such as `jobs.csv arrivalRate=2`, before each of its options. */
function termsOf(label: string): string[] {
  return label.split(/ (?=[\w.]+=)/);
}
