import type { Config } from '../../core/config/options.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { SUMMARY_COLUMNS } from '../../core/record/columns.ts';
import type { ClusterTotals } from '../../core/state/cluster-totals.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import type { IdealGpuUsage } from '../../traces/inspect/ideal-gpu-usage.ts';
import { idealGpuMs, idealWholeHostGpuMs } from '../../traces/inspect/ideal-gpu-usage.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { knowsFuture } from '../future-reading-policies.ts';
import { costOf, energyOf, gpuHourColumns } from './gpu-hours.ts';
import type { Recorder } from './recorder.ts';
import { waitColumns } from './wait-columns.ts';

/** The row of summary.csv by column name; '' where there is nothing to measure. */
export type RunSummary = Readonly<Record<string, string | number>>;

const MS_PER_HOUR = 3_600_000;
const GPU_MS_PER_HOUR = 1000 * MS_PER_HOUR;

/** The inputs and results of a simulation from which summary.csv is computed. */
export interface SummaryInput {
  readonly trace: Trace;
  readonly policy: Policy;
  readonly config: Config;
  readonly oracle: IdealGpuUsage;
  /**
   * GPU demand over time if no cell waited and all ran on the fastest host type; omitted if all GPU
   * hosts have speed 1
   */
  readonly fastest?: IdealGpuUsage | undefined;
  readonly recorder: Recorder;
  readonly state: SchedulerState;
  /** when the trace ends, or the time limit `untilMs` if that comes first */
  readonly traceEndMs: number;
  /** when the simulation finished or reached its time limit */
  readonly endMs: number;
  readonly submitted: number;
}

/** Computes the row of summary.csv from what the recorder kept. */
export function summarize(input: SummaryInput): RunSummary {
  const { trace, policy, config, recorder, state, traceEndMs, endMs } = input;
  const done = recorder.atDone ?? recorder.totalsAt(endMs);
  const atTraceEnd = recorder.atTraceEnd ?? done;
  const measures: Record<string, string | number | null> = {
    trace: trace.name,
    policy: policy.name,
    seed: config.seed,
    replicas: config.replicas,
    hosts_max: config.hosts,
    trace_end_ms: traceEndMs,
    done_ms: done.at,
    makespan_ms: makespanOf(recorder),
    sessions: openedSessions(state, recorder),
    cells: input.submitted,
    completed: recorder.statistics.completed,
    aborted: recorder.aborted,
    rejected: recorder.rejected,
    unfinished: recorder.unfinished,
    provisioned_gpu_hours: done.provisionedGpuMs / GPU_MS_PER_HOUR,
    allocated_gpu_hours: done.allocatedGpuMs / GPU_MS_PER_HOUR,
    bound_gpu_hours: done.boundGpuMs / GPU_MS_PER_HOUR,
    busy_gpu_hours: recorder.busyGpuMs / GPU_MS_PER_HOUR,
    demanded_gpu_hours: done.demandedGpuMs / GPU_MS_PER_HOUR,
    oracle_gpu_hours: idealGpuMs(input.oracle, traceEndMs) / MS_PER_HOUR,
    oracle_host_gpu_hours: lowerBoundGpuMs(input) / MS_PER_HOUR,
    trace_end_provisioned_gpu_hours: atTraceEnd.provisionedGpuMs / GPU_MS_PER_HOUR,
    trace_end_busy_gpu_hours: recorder.busyGpuMsAtTraceEnd / GPU_MS_PER_HOUR,
    work_gpu_hours: recorder.workGpuMs / GPU_MS_PER_HOUR,
    trace_end_work_gpu_hours: recorder.workGpuMsAtTraceEnd / GPU_MS_PER_HOUR,
    trace_end_cost: costOf(state, atTraceEnd),
    utilization: share(done.boundGpuMs, done.provisionedGpuMs),
    migrations: done.migrations,
    drain_migrations: done.drainMigrations,
    failed_migrations: done.failedMigrations,
    cold_starts: done.coldStarts,
    warm_starts: done.warmStarts,
    parkings: done.parkings,
    restarts: done.restarts,
    rebuilt_cells: done.rebuiltCells,
    own_card_waits: done.ownCardWaits,
    suspensions: done.suspensions,
    oom_errors: done.oomErrors,
    gpu_moves: done.gpuMoves,
    scale_outs: done.scaleOuts,
    scale_ins: done.scaleIns,
    hosts_lost: done.hostsLost,
    hosts_peak: done.hostsPeak,
    subscription_ratio_mean: share(done.ratioMs, done.at),
    subscription_ratio_max: done.ratioMax,
    lost_gpu_hours: done.lostGpuMs / GPU_MS_PER_HOUR,
    host_hours: done.hostMs / MS_PER_HOUR,
    ...recorder.statistics.measures(),
    ...gpuHourColumns(state, done),
    ...money(state, done),
    energy_kwh: energyOf(state, done.at),
    knows_future: Number(knowsFuture(policy, config, trace)),
    ...waitColumns(trace, recorder),
    state_losses: recorder.lostState?.losses ?? 0,
    rerun_gpu_hours: (recorder.lostState?.rerunGpuMs ?? 0) / GPU_MS_PER_HOUR,
  };
  const summary: Record<string, string | number> = {};
  for (const { name } of SUMMARY_COLUMNS) summary[name] = measures[name] ?? '';
  return summary;
}

function lowerBoundGpuMs({ oracle, fastest, state, config, traceEndMs }: SummaryInput): number {
  // The GPU count of any set of hosts is a multiple of the greatest common divisor of the host
  // sizes, so the lower bound may round demand up to such a multiple.
  const divisor = (a: number, b: number): number => (b === 0 ? a : divisor(b, a % b));
  const step = state.hostTypes.reduce((all, { gpus }) => divisor(all, gpus), 0) || 1;
  if (fastest === undefined) return idealWholeHostGpuMs(oracle, traceEndMs, step);
  // Do not stop counting at the end of the trace, because on slow hosts the work ends later.
  return idealWholeHostGpuMs(fastest, config.untilMs || Number.POSITIVE_INFINITY, step);
}

function share(part: number, whole: number): number | null {
  return whole === 0 ? null : part / whole;
}

/** Time in ms from the first cell's submission to the last reply; null if no cell was answered. */
function makespanOf({ firstSubmittedAt, lastRepliedAt }: Recorder): number | null {
  return Number.isFinite(firstSubmittedAt) ? lastRepliedAt - firstSubmittedAt : null;
}

/** The number of sessions that were opened before the simulation stopped. */
function openedSessions({ sessions }: SchedulerState, recorder: Recorder): number {
  return sessions.filter((session, id) => session !== undefined && recorder.includes(id)).length;
}

/**
 * Cost and revenue in dollars, and the margin. Users pay `userPriceFactor` times the provider's
 * cost of their GPUs. For each standby replica they pay `standbyRate` times the mean cost of a GPU.
 */
function money(state: SchedulerState, totals: ClusterTotals): Record<string, number | null> {
  const { policy, config } = state;
  const cost = costOf(state, totals);
  const billed = totals.billedPriceMs / MS_PER_HOUR;
  const gpuHourCost = share(totals.priceMs * 1000, totals.provisionedGpuMs) ?? 0;
  const standby = policy.billing === 'reserved' ? 0 : totals.standbyMs / MS_PER_HOUR;
  const revenue = billed * config.userPriceFactor + standby * config.standbyRate * gpuHourCost;
  return { cost, revenue, margin: share(revenue - cost, revenue) };
}

/** The summary with `null` for each number that there was nothing to measure for. */
export function summaryAsJson(summary: RunSummary): Record<string, string | number | null> {
  const entries = Object.entries(summary);
  return Object.fromEntries(entries.map(([name, value]) => [name, value === '' ? null : value]));
}
