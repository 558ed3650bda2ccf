import { checkConfig } from '../core/config/check.ts';
import { hostTypesOf } from '../core/config/config.ts';
import type { Config, HostType } from '../core/config/options.ts';
import { NbosError } from '../core/errors.ts';
import { pluralize } from '../core/number-text.ts';
import type { Policy } from '../core/policies/policy.ts';
import { totalSuspendedMs } from '../core/state/execution.ts';
import type { SchedulerState } from '../core/state/state.ts';
import { type IdealGpuUsage, idealGpuUsageOf } from '../traces/inspect/ideal-gpu-usage.ts';
import { ImportNoteList } from '../traces/native/import-notes.ts';
import type { ImportNote, Trace } from '../traces/native/trace.ts';
import { withAmpleHosts } from './ample-cores-and-ram.ts';
import { SimulationEngine } from './engine.ts';
import { fitToCluster } from './fit-to-cluster.ts';
import { gpuDemandOf } from './gpu-demand.ts';
import { areAllSessionsWaiting, overloadWarnings } from './overload-warnings.ts';
import { policyWarnings, unfairComparisonWarnings } from './policy-warnings.ts';
import type { FinishedSimulation } from './record/end-of-run-files.ts';
import { type ExplainedDecision, Recorder, type RecorderCsvWriters } from './record/recorder.ts';
import { type RunSummary, summarize } from './record/summary.ts';

/** Number of events between progress reports, and between checks whether a run can still end. */
const SLICE = 20_000;
/** Number of events between looks at the clock. On a crowded cluster, one can take milliseconds. */
const STEP = 100;
/** The time after which a run lets the event loop deliver signals. */
const PAUSE_AFTER_MS = 100;
const YEAR_MS = 365.25 * 86_400_000;
/**
 * Limit on a trace's length. The autoscaler runs periodically, so even idle years take time to
 * simulate.
 */
const MAX_YEARS = 200;

/** The arguments of `runSimulation`: the trace, policy and configuration, and callbacks. */
export interface SimulationOptions {
  readonly trace: Trace;
  readonly policy: Policy;
  /** the full configuration, as `buildRunConfig` makes it */
  readonly config: Config;
  /** whether to check the scheduler's state for consistency as events are handled (slow) */
  readonly check?: boolean;
  /**
   * a cell for which to record why it waited and why hosts could not run it; the simulation stops
   * soon after that cell is answered
   */
  readonly explain?: { readonly session: number; readonly cell: number };
  /** selects the sessions whose cells count in the cell statistics; default: all */
  readonly counts?: ((session: number) => boolean) | undefined;
  readonly onProgress?: ((doneCells: number, totalCells: number) => void) | undefined;
  /** notes from importing the trace, which are saved in run.json for the report */
  readonly importNotes?: readonly ImportNote[] | undefined;
  readonly onWarning?: (warning: string) => void;
  readonly signal?: AbortSignal | undefined;
  /** yields to the event loop, in a browser, which has no `setImmediate` */
  readonly pause?: () => Promise<void>;
}

/** Receives what a run records: a folder of reports, or the chart of a page. */
export interface SimulationOutputSink {
  /** Returns the receivers of the rows that are produced while the run goes on. */
  open(config: Config, oracle: IdealGpuUsage, traceEndMs: number): RecorderCsvWriters;
  close(run: FinishedSimulation, summary: RunSummary): void;
  finish?(outcome: Readonly<Record<string, unknown>>): void;
  abort?(): void;
}

/** Wall-clock times, ms. They vary, so they are excluded from byte-for-byte comparisons. */
export interface RunTimings extends Readonly<Record<string, number>> {
  readonly prepareMs: number;
  readonly engineMs: number;
  readonly outputMs: number;
}

/**
 * The result of `simulate`: the run's summary metrics, its warnings, and how long it took to
 * compute.
 */
export interface RunResult {
  /** the row of summary.csv by column name */
  readonly summary: RunSummary;
  readonly warnings: readonly string[];
  /**
   * notes on cells that no single host could hold, and that were therefore dropped, shrunk, spread
   * over several hosts or rejected, and on GPU loads that the trace leaves blank
   */
  readonly notes: readonly ImportNote[];
  readonly timings: RunTimings;
  readonly events: number;
  readonly effects: number;
  readonly explanation: readonly ExplainedDecision[];
}

/**
 * Prepares, runs, ends and summarises a simulation, for every command and for the page. It runs in
 * a browser too, so it may import nothing of Node's. The same trace, policy, configuration and seed
 * give the same result. `createOutput` is called once the input has been accepted.
 * @throws NbosError config-bad-value, trace-oversize, trace-too-long, interrupted, policy-failed
 */
export async function runSimulation(
  options: SimulationOptions,
  createOutput: () => SimulationOutputSink,
): Promise<RunResult> {
  const started = performance.now();
  const { policy } = options;
  const config = withAmpleHosts(options.config, options.trace);
  checkRunnable(policy, config, options.trace);
  const notes = new ImportNoteList();
  const trace = fitToCluster(options.trace, policy, config, notes);
  const { busyGpuMs, blankLoads } = gpuDemandOf(trace, policy, config);
  if (blankLoads > 0 && !options.importNotes?.some(({ code }) => code === 'gpu-load-missing')) {
    const message = `a GPU load is drawn for ${pluralize(blankLoads, 'cell')} without gpu_utilization_pct`;
    notes.add('gpu-load-missing', message, '', blankLoads);
  }
  const warnings = overloadWarnings(trace, policy, config, notes.list(), busyGpuMs);
  warnings.push(
    ...policyWarnings(policy, config, trace),
    ...unfairComparisonWarnings(config, trace),
  );
  for (const warning of warnings) options.onWarning?.(warning);
  const oracle = idealGpuUsageOf(trace);
  const traceEndMs = traceEndOf(trace, oracle, config);
  const speeds = hostTypesOf(config).flatMap(({ gpus, speed }) => (gpus > 0 ? speed : []));
  const fastest = speeds.some((speed) => speed !== 1)
    ? idealGpuUsageOf(trace, Math.max(...speeds))
    : undefined;
  const output = createOutput();
  try {
    const targets = output.open(config, fastest ?? oracle, traceEndMs);
    const { counts } = options;
    const recorder = new Recorder(trace, config, traceEndMs, { ...targets, counts });
    const engine = new SimulationEngine(trace, policy, config, recorder, {
      facts: targets.events !== undefined || options.explain !== undefined,
      explain: options.explain ?? null,
      check: options.check ?? false,
      endsWithUsers: true,
      forgetsSessions: true,
    });
    const prepared = performance.now();
    await drive(engine, recorder, config, options, trace.cells.count);
    const driven = performance.now();
    const { state } = engine.core;
    const endMs = endOf(state, trace, config);
    const late = closeRun(engine, recorder, config, endMs, trace.cells.count);
    late.push(...(targets.timeline?.warnings() ?? []));
    late.push(...(engine.cluster.shared?.warnings() ?? []));
    for (const warning of late) options.onWarning?.(warning);
    warnings.push(...late);
    const submitted = engine.workload.submitted;
    const basis = { trace, policy, config, oracle, fastest, recorder, traceEndMs, submitted };
    const summary = summarize({ ...basis, state, endMs });
    output.close({ trace, recorder, state, endMs }, summary);
    const done = { events: engine.events, effects: engine.effects };
    const timings: RunTimings = {
      prepareMs: prepared - started,
      engineMs: driven - prepared,
      outputMs: performance.now() - driven,
    };
    const all = [...(options.importNotes ?? []), ...notes.list()];
    output.finish?.({ warnings, notes: all, ...done, timings });
    const explanation = recorder.explained;
    return { summary, warnings, notes: notes.list(), timings, ...done, explanation };
  } catch (error) {
    output.abort?.();
    throw error;
  }
}

/**
 * The time by which the trace's sessions have all closed and its cells would all have run without
 * waiting, or the time limit `untilMs` if that comes first.
 */
function traceEndOf(trace: Trace, oracle: IdealGpuUsage, { untilMs }: Config): number {
  const endMs = Math.max(trace.endMs, oracle.timesMs.at(-1) ?? 0);
  const cutMs = untilMs > 0 ? Math.min(untilMs, endMs) : endMs;
  if (cutMs <= MAX_YEARS * YEAR_MS) return cutMs;
  throw new NbosError(
    'trace-too-long',
    `trace ${trace.name} spans ${Math.ceil(cutMs / YEAR_MS)} years; at most ${MAX_YEARS} are simulated`,
    'Check the units of its times with nbos trace check, or end the run earlier with --until.',
  );
}

function checkRunnable(policy: Policy, config: Config, trace: Trace): void {
  checkConfig(config);
  if (trace.sessions.count === 0) {
    throw new NbosError('trace-empty', `trace ${trace.name} has no session`, 'Check its source.');
  }
  if (policy.container === 'session' && config.replicas > config.hosts) {
    throw new NbosError(
      'config-bad-value',
      `${config.replicas} replicas of a kernel need as many hosts, and hosts is ${config.hosts}`,
      'Raise --hosts, or add --set replicas=1.',
    );
  }
  if (policy.commit === 'placement' && config.replicas !== 1) {
    throw new NbosError(
      'config-bad-value',
      `${policy.name} commits GPUs with a placement and has one replica, not ${config.replicas}`,
      'Use --set replicas=1.',
    );
  }
  const types: readonly HostType[] = hostTypesOf(config);
  const hasPower = types.some((type) => (type.idleWatts ?? type.busyWatts) !== undefined);
  const unclear = hasPower && types.find((type) => !(type.idleWatts! <= type.busyWatts!));
  if (unclear)
    throw new NbosError(
      'config-bad-value',
      `hostTypes: "${unclear.name}" needs idleWatts, and busyWatts of at least as much`,
      'Give both for every type, or for none.',
    );
  const uneven = types.find(({ gpus, gpuSizesMb }) => gpuSizesMb && gpuSizesMb.length !== gpus);
  if (uneven)
    throw new NbosError(
      'config-bad-value',
      `hostTypes: "${uneven.name}" has ${uneven.gpus} GPUs, but gpuSizesMb lists ${uneven.gpuSizesMb!.length}`,
      'Give one size for each GPU.',
    );
  if (new Set(types.map((type) => type.name)).size !== types.length) {
    throw new NbosError(
      'config-bad-value',
      'two entries of hostTypes have the same name',
      'Name each type once.',
    );
  }
}

async function drive(
  engine: SimulationEngine,
  recorder: Recorder,
  config: Config,
  options: SimulationOptions,
  total: number,
): Promise<void> {
  recorder.watch(engine.core.state);
  const until = config.untilMs > 0 ? config.untilMs : Number.POSITIVE_INFINITY;
  const { explain } = options;
  let moved = -1;
  let pauseAt = performance.now() + PAUSE_AFTER_MS;
  for (let events = STEP; engine.advance(STEP, until); events += STEP) {
    const isSliceOver = events % SLICE === 0;
    if (isSliceOver || performance.now() >= pauseAt) {
      await (options.pause?.() ?? new Promise((resolve) => setImmediate(resolve)));
      if (options.signal?.aborted)
        throw new NbosError('interrupted', 'the run was interrupted', 'Start it again.');
      pauseAt = performance.now() + PAUSE_AFTER_MS;
    }
    if (!isSliceOver) continue;
    options.onProgress?.(engine.replies, total);
    const movedBefore = moved;
    moved = engine.replies + engine.workload.submitted;
    if (moved === movedBefore && until === Number.POSITIVE_INFINITY && isStuck(engine)) return;
    if (explain !== undefined && isAnswered(engine, recorder, explain)) return;
  }
  options.onProgress?.(engine.replies, total);
}

/**
 * Whether only waiting work is left, as when hosts keep failing to come up and are requested for
 * ever. Checked when a whole slice of events had no submission and no reply.
 */
function isStuck({ workload, core }: SimulationEngine): boolean {
  return workload.isExhausted && areAllSessionsWaiting(core.state);
}

function isAnswered(
  engine: SimulationEngine,
  recorder: Recorder,
  explain: { readonly session: number; readonly cell: number },
): boolean {
  if (recorder.submittedCells[explain.session]! <= explain.cell) return false;
  return engine.core.state.executions.slots.every(
    (execution) =>
      execution.state === 'done' ||
      execution.session !== explain.session ||
      execution.cell !== explain.cell,
  );
}

/**
 * When the simulation ended: at its last event, or at the time limit `untilMs` if some sessions had
 * not closed by then.
 */
function endOf(state: SchedulerState, trace: Trace, config: Config): number {
  let closed = 0;
  for (const session of state.sessions) if (session?.state === 'closed') closed++;
  return closed < trace.sessions.count ? Math.max(state.now, config.untilMs) : state.now;
}

/**
 * Records the cells left unfinished at the end. Returns a warning if any are stuck, that is,
 * unfinished although the run had no time limit.
 */
function closeRun(
  engine: SimulationEngine,
  recorder: Recorder,
  config: Config,
  cutAt: number,
  traceCells: number,
): string[] {
  const { state } = engine.core;
  recorder.finish();
  const before = recorder.unfinished;
  recorder.cut(cutAt, (execution) => {
    const run = engine.cluster.runs[execution.slot];
    if (run === undefined || run.ticket !== execution.ticket) return 0;
    const ms = Math.min(cutAt, run.endAt) - Math.min(cutAt, run.startAt);
    return ms - totalSuspendedMs(execution, cutAt);
  });
  const stuck = recorder.unfinished - before;
  if (stuck === 0 || config.untilMs > 0) return [];
  const unsent = traceCells - engine.workload.submitted;
  return [
    `the run cannot drain: ${stuck} cells wait for something that will never come ` +
      `(${state.queue.size} for GPUs, ${state.placementQueue.size} kernels for hosts)` +
      (unsent > 0
        ? `, so their users never submitted ${unsent} of the trace's ${traceCells} cells`
        : ''),
  ];
}
