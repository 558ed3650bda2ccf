import { formatDuration } from '../../core/config/duration.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import { formatPercent } from '../../core/number-text.ts';
import { type ColumnUnit, unitOf } from '../../core/record/columns.ts';
import { formatShortNumber } from '../../util/text/text-table.ts';
import type { RunSummary } from './summary.ts';

/**
 * A metric of a run, either on its own or relative to a baseline run with the same trace and seed.
 */
export interface Measure {
  /**
   * name of a summary.csv column or of a derived metric; `unitOf` infers the unit from this name
   */
  readonly name: string;
  readonly label: string;
  /** computes the metric from a run's summary; NaN if the required values are missing */
  readonly of: (run: RunSummary, baseline?: RunSummary) => number;
  /**
   * set if the metric compares a run with the baseline run, and is valid only if both did the same
   * work
   */
  readonly needsSameWork?: true;
  /**
   * set for a metric that is 0 under many policies, so that tables show it only when it is not 0
   */
  readonly isRare?: true;
}

export function summaryValue(summary: RunSummary | undefined, column: string): number {
  const value = summary?.[column];
  return typeof value === 'number' ? value : Number.NaN;
}

function column(name: string, label: string): Measure {
  return { name, label, of: (run) => summaryValue(run, name) };
}

/**
 * GPU-hours paid. Falls back to provisioned hours for older runs, which did not count boot time.
 */
export function paidGpuHours(summary: RunSummary | undefined): number {
  const paid = summaryValue(summary, 'paid_gpu_hours');
  return Number.isNaN(paid) ? summaryValue(summary, 'provisioned_gpu_hours') : paid;
}

/**
 * The work that a run completed, in GPU-hours on hosts of speed 1. Falls back to `busy_gpu_hours`
 * for older runs, which lack that column.
 */
export function workGpuHours(
  summary: RunSummary | undefined,
  prefix: '' | 'trace_end_' = '',
): number {
  const work = summaryValue(summary, `${prefix}work_gpu_hours`);
  return Number.isNaN(work) ? summaryValue(summary, `${prefix}busy_gpu_hours`) : work;
}

/**
 * The daily minutes by which plans judge a run. Cells on shared GPUs start at once however crowded
 * the GPUs are, so where cells slowed each other, this is all lost time instead of waiting alone.
 */
export function dailyWaitOrLostMinutes(summary: RunSummary, of: '' | 'worst_user_' = ''): number {
  const measure = Number(summary['slowed_hours']) > 0 ? 'lost' : 'wait';
  return Number(summary[`${of}daily_${measure}_minutes`]);
}

/**
 * The mean wait, suspensions included, in a run of batch jobs. Such a run has a session for each
 * cell. NaN for a run of notebooks.
 */
export function meanJobWaitMs(run: RunSummary): number {
  const cells = summaryValue(run, 'cells');
  if (cells !== summaryValue(run, 'sessions')) return Number.NaN;
  return (3_600_000 * summaryValue(run, 'waited_hours')) / cells;
}

/**
 * Defines a metric for the fraction saved against the baseline run: (baseline - run) / baseline.
 */
function savedShare(of: (run?: RunSummary) => number, name: string, label: string): Measure {
  return {
    name,
    label,
    needsSameWork: true,
    of: (run, baseline) => {
      const base = of(baseline);
      return base > 0 ? (base - of(run)) / base : Number.NaN;
    },
  };
}

/** Metrics that break down the paid GPU-hours in which no cell used the GPUs. */
const IDLE_HOURS: readonly Measure[] = [
  {
    name: 'held_idle_gpu_hours',
    label: 'GPU-hours held by idle kernels',
    of: (run: RunSummary) =>
      summaryValue(run, 'allocated_gpu_hours') - summaryValue(run, 'bound_gpu_hours'),
  },
  column('fragment_gpu_hours', 'GPU-hours idle on busy hosts'),
  column('buffer_gpu_hours', 'GPU-hours of buffer hosts'),
  column('standby_gpu_hours', 'GPU-hours of hosts kept by standbys'),
  column('booting_gpu_hours', 'GPU-hours of booting hosts'),
].map((measure) => ({ ...measure, isRare: true }));

/** The metrics that tables and reports show for a run, in display order. */
export const MEASURES: readonly Measure[] = [
  column('daily_lost_minutes', 'minutes lost per user and day'),
  column('worst_user_daily_lost_minutes', 'minutes lost, worst-off user'),
  column('daily_wait_minutes', 'minutes waited per user and day'),
  column('worst_user_daily_wait_minutes', 'minutes a day, worst-off user'),
  column('provisioned_gpu_hours', 'GPU-hours provisioned'),
  { name: 'paid_gpu_hours', label: 'GPU-hours paid, with booting', of: paidGpuHours },
  {
    name: 'saved_gpu_hours',
    label: 'GPU-hours saved',
    needsSameWork: true,
    of: (run, baseline) => paidGpuHours(baseline) - paidGpuHours(run),
  },
  savedShare(paidGpuHours, 'saved_share', 'GPU-hours saved, share'),
  column('oracle_host_gpu_hours', 'GPU-hours, lower bound'),
  {
    name: 'lower_bound_multiple',
    label: 'GPU-hours / lower bound',
    of: (run) => paidGpuHours(run) / summaryValue(run, 'oracle_host_gpu_hours'),
  },
  column('bound_gpu_hours', 'GPU-hours bound to running cells'),
  ...IDLE_HOURS,
  { ...column('knows_future', 'knows run times or peaks in advance (1: yes)'), isRare: true },
  { ...column('state_losses', 'times that users lost their variables'), isRare: true },
  { ...column('rerun_gpu_hours', 'GPU-hours to make them again'), isRare: true },
  column('tct_mean_ms', 'task completion time, mean'),
  column('tct_p50_ms', 'task completion time, median'),
  column('makespan_ms', 'makespan'),
  column('delay_mean_ms', 'interactivity delay, mean'),
  column('delay_p50_ms', 'interactivity delay, median'),
  column('delay_p95_ms', 'interactivity delay, p95'),
  column('delay_p99_ms', 'interactivity delay, p99'),
  { name: 'job_wait_mean_ms', label: 'mean wait of a job', of: meanJobWaitMs },
  column('wait_max_ms', 'longest wait'),
  column('over_5s_share', 'cells that waited over 5 s'),
  column('waited_hours', 'hours waited in all'),
  column('start_wait_hours', 'hours waited for cells to start'),
  { ...column('suspended_hours', 'hours waited in suspension'), isRare: true },
  { ...column('slowed_hours', 'hours lost to neighbours on a GPU'), isRare: true },
  { ...column('oom_errors', 'out-of-memory errors'), isRare: true },
  column('worst_user_waited_hours', 'hours waited by the worst-off user'),
  column('worst_user_start_wait_hours', 'worst-off user: for cells to start'),
  { ...column('worst_user_suspended_hours', 'worst-off user: in suspension'), isRare: true },
  column('tct_p95_ms', 'task completion time, p95'),
  column('tct_p99_ms', 'task completion time, p99'),
  column('immediate_share', 'cells that got GPUs immediately'),
  column('reuse_share', 'cells that reused the executor'),
  column('utilization', 'bound / provisioned GPU-hours'),
  column('migrations', 'migrations'),
  { ...column('parkings', 'processes parked'), isRare: true },
  { ...column('restarts', 'processes restarted for a neighbour'), isRare: true },
  { ...column('rebuilt_cells', 'cells in a rebuilt process'), isRare: true },
  { ...column('own_card_waits', 'cells that waited for their own GPU'), isRare: true },
  { ...column('suspensions', 'running cells suspended'), isRare: true },
  column('cold_starts', 'cold starts'),
  column('subscription_ratio_max', 'largest subscription ratio'),
  column('cost', "provider's cost"),
  savedShare(
    (run) => summaryValue(run, 'cost'),
    'saved_cost_share',
    "provider's cost saved, share",
  ),
  column('revenue', 'revenue'),
  column('margin', 'margin'),
  column('trace_end_provisioned_gpu_hours', 'when the trace ends: GPU-hours provisioned'),
  {
    name: 'trace_end_done_share',
    label: 'when the trace ends: work done',
    of: (run) => workGpuHours(run, 'trace_end_') / summaryValue(run, 'oracle_gpu_hours'),
  },
  { ...column('energy_kwh', 'energy, kWh'), isRare: true },
];

/** Whether the measure is revenue or margin, which mean nothing to a site that owns its servers. */
export function isRevenueMeasure(name: unknown): boolean {
  return name === 'revenue' || name === 'margin';
}

/** Whether the measure is the lower bound of GPU-hours, or derived from it. */
export function isLowerBoundMeasure(name: unknown): boolean {
  return name === 'oracle_host_gpu_hours' || name === 'lower_bound_multiple';
}

/**
 * Whether the lower bound holds for a run, so that it may be shown. It gives every cell whole GPUs
 * at once, so a run can need less if it shares GPUs or delays cells.
 */
export function lowerBoundApplies(
  run: RunSummary,
  { gpuSharing = 'none' }: PartialConfig,
): boolean {
  const bound = summaryValue(run, 'oracle_host_gpu_hours');
  return gpuSharing === 'none' && paidGpuHours(run) >= bound * (1 - 1e-9);
}

/** Formats minutes of waiting, without the unit. */
export function minutesText(minutes: number): string {
  return minutes.toFixed(minutes < 1 ? 2 : minutes < 10 ? 1 : 0);
}

/** The measure with this name, which must exist. */
export function measureNamed(name: string): Measure {
  return MEASURES.find((measure) => measure.name === name)!;
}

/** Formats a value in the unit that the column `name` implies. A missing value becomes a dash. */
export function formatMeasure(value: string | number | undefined, name: string): string {
  return formatInUnit(value, unitOf(name));
}

export function formatInUnit(value: string | number | undefined, unit: ColumnUnit): string {
  if (value === undefined || value === '') return '-';
  if (typeof value === 'string') return value;
  if (!Number.isFinite(value)) return '-';
  if (value < 0) {
    const size = formatInUnit(-value, unit);
    // A value that rounds to zero has no sign.
    return /[1-9]/.test(size) ? `-${size}` : size;
  }
  if (unit === 'share') return formatPercent(Math.abs(value));
  if (unit === 'ms') return formatDuration(Math.abs(value));
  if (unit === 'minutes') return minutesText(value);
  if (unit === '$') return `$${formatShortNumber(Math.round(Math.abs(value)))}`;
  return formatShortNumber(unit === 'GPU-hours' && Math.abs(value) < 0.0005 ? 0 : value);
}
