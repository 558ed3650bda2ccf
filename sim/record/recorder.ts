import type { Config } from '../../core/config/options.ts';
import type { ReportFact, SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import {
  type CellRowExtraFields,
  type CsvField,
  fillCellRow,
  taskCompletionMs,
} from '../../core/record/cells-csv-row.ts';
import { CellGpuTracker, type GpuUsageSampler } from '../../core/record/gpus-csv-rows.ts';
import { advanceTotals, type ClusterTotals } from '../../core/state/cluster-totals.ts';
import {
  CELL_STEP_INDEX,
  type Execution,
  hasRunInProgress,
  startDelayMs,
  totalSuspendedMs,
} from '../../core/state/execution.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import { jobNames, type Trace } from '../../traces/native/trace.ts';
import type { CsvWriter } from '../../util/files/csv.ts';
import type { SimulationObserver } from '../engine.ts';
import { CellStatistics } from './cell-statistics.ts';
import { LostStateCounter } from './lost-state.ts';
import type { TimelineWriter } from './timeline.ts';

/** The report writers to which a `Recorder` streams rows. A report without a writer is skipped. */
export interface RecorderCsvWriters {
  /** sessions that get no rows, and whose cells are not counted */
  leftOut?: ReadonlySet<number>;
  readonly cells?: CsvWriter | undefined;
  readonly events?: CsvWriter | undefined;
  readonly timeline?: Pick<TimelineWriter, 'before' | 'finish' | 'warnings'> | undefined;
  readonly gpus?: GpuUsageSampler | undefined;
  /** selects the sessions whose cells count in the cell statistics; default: all */
  readonly counts?: ((session: number) => boolean) | undefined;
}

/** A timestamped scheduler decision about the cell that the option `explain` names. */
export interface ExplainedDecision extends ReportFact {
  readonly at: number;
}

/**
 * Observes a run and collects the data for its reports. Rows for cells and events are streamed out;
 * only per-session sums and one array for each measure stay in memory.
 */
export class Recorder implements SimulationObserver {
  readonly statistics: CellStatistics;
  readonly explained: ExplainedDecision[] = [];
  aborted = 0;
  rejected = 0;
  unfinished = 0;
  busyGpuMs = 0;
  /**
   * GPU time for which cells' code ran before the end of the trace, in thousandths of a GPU times
   * ms
   */
  busyGpuMsAtTraceEnd = 0;
  /**
   * GPU time that the cells' work so far would take on hosts of speed 1, in thousandths of a GPU
   * times ms
   */
  workGpuMs = 0;
  /** the part of `workGpuMs` that was done before the trace ended */
  workGpuMsAtTraceEnd = 0;
  /** the cluster's totals at the time when the trace ends; undefined until then */
  atTraceEnd: ClusterTotals | undefined;
  /** by execution id, how long each unfinished cell had been suspended when the trace ended */
  private readonly suspendedAtTraceEnd = new Map<number, number>();
  /** the cluster's totals at the time when the last session closed; undefined until then */
  atDone: ClusterTotals | undefined;
  /** earliest submission time among the answered cells; Infinity until a cell is answered */
  firstSubmittedAt = Number.POSITIVE_INFINITY;
  lastRepliedAt = 0;
  /** the largest sum of one cell's start delay and suspensions, whether or not it completed */
  longestWaitMs = 0;
  readonly completedCells: Uint32Array;
  readonly submittedCells: Uint32Array;
  readonly busyGpuMsOf: Float64Array;
  readonly delaySum: Float64Array;
  /** by session: total start delay, in ms, of the cells that did not complete */
  readonly vainDelaySum: Float64Array;
  /** by session: total time, in ms, that its cells were suspended, whether or not they completed */
  readonly suspendedSum: Float64Array;
  /** by session: the run time that neighbours on shared GPUs added to its completed cells */
  readonly slowedSum: Float64Array;
  /** by session: total time from the end of its cells' code to their replies */
  readonly replyWaitSum: Float64Array;
  /** counts variables lost to idle timeouts; undefined if stopped kernels keep their variables */
  readonly lostState: LostStateCounter | undefined;
  readonly delayMax: Float64Array;
  readonly tctSum: Float64Array;
  readonly lostSum: Float64Array;
  readonly closedAt: Float64Array;
  /** by session: what the scheduler knew of it when it closed, and may have forgotten since */
  private readonly openedAt: Float64Array;
  private readonly migrated: Uint32Array;
  private readonly trace: Trace;
  private readonly config: Config;
  private readonly traceEndMs: number;
  private readonly targets: RecorderCsvWriters;
  private readonly cellGpus = new CellGpuTracker();
  private readonly row: CsvField[] = [];
  /** the trace's job name for each cell */
  private readonly jobs: readonly string[] | undefined;
  private readonly facts: { -readonly [K in keyof CellRowExtraFields]: CellRowExtraFields[K] };
  private state: SchedulerState | undefined;
  private closed = 0;

  constructor(trace: Trace, config: Config, traceEndMs: number, targets: RecorderCsvWriters) {
    this.trace = trace;
    this.config = config;
    this.traceEndMs = traceEndMs;
    this.targets = targets;
    this.statistics = new CellStatistics(trace.cells.count);
    const { count } = trace.sessions;
    this.completedCells = new Uint32Array(count);
    this.submittedCells = new Uint32Array(count);
    this.busyGpuMsOf = new Float64Array(count);
    this.delaySum = new Float64Array(count);
    this.vainDelaySum = new Float64Array(count);
    this.suspendedSum = new Float64Array(count);
    this.slowedSum = new Float64Array(count);
    this.replyWaitSum = new Float64Array(count);
    this.lostState = config.reclaimKeepsState
      ? undefined
      : new LostStateCounter(config.rerunLongestMs);
    this.delayMax = new Float64Array(count);
    this.tctSum = new Float64Array(count);
    this.lostSum = new Float64Array(count);
    this.closedAt = new Float64Array(count).fill(-1);
    this.openedAt = new Float64Array(count);
    this.migrated = new Uint32Array(count);
    this.facts = {
      sessionId: '',
      durationMs: 0,
      cpuMillis: 0,
      memoryMb: 0,
      gpuMillis: 0,
      vramMb: 0,
      status: 'completed',
      warmup: false,
      userId: '',
      jobId: '',
      gpuIds: '',
    };
    this.jobs = targets.cells === undefined ? undefined : jobNames(trace);
  }

  /** Sets the scheduler state to observe. Call once, before the first event. */
  watch(state: SchedulerState): void {
    this.state = state;
  }

  before(at: number): void {
    if (at > this.traceEndMs && this.atTraceEnd === undefined) this.noteTraceEnd();
    this.targets.timeline?.before(at, this.state);
    if (this.state !== undefined) this.targets.gpus?.before(at, this.state);
  }

  private noteTraceEnd(): void {
    const at = this.traceEndMs;
    this.atTraceEnd = this.totalsAt(at);
    for (const execution of this.state!.executions.slots) {
      if (execution.state === 'done') continue;
      const { id, steps, step, stepSince } = execution;
      const queuedMs = step === CELL_STEP_INDEX.suspended ? at - stepSince : 0;
      const ongoingMs = hasRunInProgress(execution) ? totalSuspendedMs(execution, at) : queuedMs;
      this.suspendedAtTraceEnd.set(id, steps[CELL_STEP_INDEX.suspended]! + ongoingMs);
    }
  }

  /** How long a cell that was unfinished at the end of the trace has been suspended since. */
  private lateSuspensionMs({ id, steps }: Readonly<Execution>): number {
    return Math.max(
      0,
      steps[CELL_STEP_INDEX.suspended]! - (this.suspendedAtTraceEnd.get(id) ?? Infinity),
    );
  }

  after(event: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    if (event.kind === 'cell-submitted') this.submittedCells[event.session]!++;
    if (this.lostState !== undefined) this.watchKernels(event, this.lostState);
    for (let i = 0; i < effects.length; i++) {
      const effect = effects[i]!;
      if (this.targets.cells && this.state) this.cellGpus.note(effect, this.state);
      if ('session' in effect && !this.includes(effect.session)) continue;
      if (effect.kind === 'reply') {
        this.reply(effect.execution, effect.status, event.at);
      } else if (effect.kind === 'fact') {
        this.fact(effect, event.at);
      } else if (effect.kind === 'execute' && this.targets.events !== undefined) {
        const { host, session, cell, gpuMillis } = effect;
        this.event(event.at, 'start', host, session, cell, gpuMillis, `replica ${effect.replica}`);
      }
    }
    if (event.kind === 'session-closed' && this.includes(event.session))
      this.noteClosed(event.session, event.at);
  }

  /** Whether the reports have this session. -1, which stands for none, is included. */
  includes(session: number): boolean {
    return this.targets.leftOut?.has(session) !== true;
  }

  private watchKernels(event: SchedulerEvent, lost: LostStateCounter): void {
    if (event.kind === 'cell-submitted') lost.submitted(event.session);
    if (event.kind !== 'timer' || event.timer !== 'reclaim') return;
    if (this.state!.sessions[event.key]?.kernel === 'idle') lost.stopped(event.key);
  }

  /** Records the cells that were still running or waiting when the simulation stopped at `at`. */
  cut(at: number, runMsOf: (execution: Execution) => number): void {
    for (const execution of this.state!.executions.slots) {
      if (execution.state === 'done' || !this.includes(execution.session)) continue;
      const runMs = Math.max(0, runMsOf(execution));
      if (hasRunInProgress(execution)) {
        execution.steps[CELL_STEP_INDEX.run]! += runMs;
        execution.steps[CELL_STEP_INDEX.suspended]! += totalSuspendedMs(execution, at);
      } else if (execution.state !== 'replying') {
        execution.steps[execution.step]! += at - execution.stepSince;
      }
      this.unfinished++;
      this.vainDelaySum[execution.session]! += startDelayMs(execution);
      this.addSuspensions(execution);
      const ranMs = execution.steps[CELL_STEP_INDEX.run]!;
      const gpuMs = ranMs * this.gpuMillisOf(execution);
      this.addBusy(gpuMs, gpuMs * execution.rate, at - this.lateSuspensionMs(execution), ranMs);
      this.busyGpuMsOf[execution.session]! += gpuMs;
      this.writeCell(execution, 'unfinished');
    }
  }

  /**
   * Extends the cluster's totals and timeline to the end of the trace, if the run ended earlier.
   */
  finish(): void {
    this.atTraceEnd ??= this.totalsAt(this.traceEndMs);
    this.targets.timeline?.finish(this.state);
    this.targets.gpus?.before(this.traceEndMs, this.state!);
  }

  /** A copy of the cluster's totals, with their time integrals advanced to `at`. */
  totalsAt(at: number): ClusterTotals {
    const totals = { ...this.state!.totals };
    advanceTotals(totals, at, this.config.replicas);
    return totals;
  }

  /**
   * Adds the GPU time and work of a cell that ran for `ranMs` until `endedAt` to the totals. The
   * part before the end of the trace is also counted separately.
   */
  private addBusy(gpuMs: number, workGpuMs: number, endedAt: number, ranMs: number): void {
    this.busyGpuMs += gpuMs;
    this.workGpuMs += workGpuMs;
    const beyond = Math.min(ranMs, Math.max(0, endedAt - this.traceEndMs));
    const inTrace = beyond === 0 ? 1 : 1 - beyond / ranMs;
    this.busyGpuMsAtTraceEnd += gpuMs * inTrace;
    this.workGpuMsAtTraceEnd += workGpuMs * inTrace;
  }

  /** Counts the suspensions of a cell that has ended, in its session's sum and the longest wait. */
  private addSuspensions(execution: Readonly<Execution>): void {
    const suspendedMs = execution.steps[CELL_STEP_INDEX.suspended]!;
    this.suspendedSum[execution.session]! += suspendedMs;
    this.longestWaitMs = Math.max(this.longestWaitMs, startDelayMs(execution) + suspendedMs);
  }

  private gpuMillisOf(execution: Readonly<Execution>): number {
    const { sessions, cells, shapes } = this.trace;
    return shapes[cells.shape[sessions.firstCell[execution.session]! + execution.cell]!]!.gpuMillis;
  }

  private reply(
    execution: Readonly<Execution>,
    status: 'completed' | 'aborted' | 'rejected',
    at: number,
  ): void {
    const { session, cell } = execution;
    const { sessions, cells } = this.trace;
    const durationMs = cells.durationMs[sessions.firstCell[session]! + cell]!;
    const gpuMillis = this.gpuMillisOf(execution);
    this.lostSum[session]! += execution.steps[CELL_STEP_INDEX.lost]!;
    this.addSuspensions(execution);
    const isCounted = this.targets.counts?.(session) ?? true;
    if (isCounted) {
      this.firstSubmittedAt = Math.min(this.firstSubmittedAt, execution.submittedAt);
      this.lastRepliedAt = at;
    }
    if (status === 'completed') {
      const first = this.completedCells[session] === 0;
      this.completedCells[session]!++;
      const { steps } = execution;
      const busy = (steps[CELL_STEP_INDEX.run]! - execution.slowedMs) * gpuMillis;
      const after =
        steps[CELL_STEP_INDEX.device_unload]! +
        steps[CELL_STEP_INDEX.state_commit]! +
        steps[CELL_STEP_INDEX.reply]!;
      const endedAt = at - after - this.lateSuspensionMs(execution);
      this.addBusy(busy, durationMs * gpuMillis, endedAt, steps[CELL_STEP_INDEX.run]!);
      this.busyGpuMsOf[session]! += busy;
      this.slowedSum[session]! += execution.slowedMs;
      this.replyWaitSum[session]! += after;
      const delay = startDelayMs(execution);
      this.delaySum[session]! += delay;
      if (delay > this.delayMax[session]!) this.delayMax[session] = delay;
      this.tctSum[session]! += taskCompletionMs(execution);
      this.lostState?.completed(session, durationMs, gpuMillis);
      if (isCounted) this.statistics.add(execution, gpuMillis, durationMs, first);
    } else if (status === 'aborted') {
      this.aborted++;
    } else {
      this.rejected++;
    }
    if (status !== 'completed') this.vainDelaySum[session]! += startDelayMs(execution);
    if (this.targets.cells !== undefined) this.writeCell(execution, status);
    if (this.targets.events !== undefined) {
      this.event(at, 'reply', execution.ranOn, session, cell, gpuMillis, status);
    }
    this.noteClosed(session, at);
  }

  private writeCell(execution: Readonly<Execution>, status: CellRowExtraFields['status']): void {
    const { cells } = this.targets;
    if (cells === undefined) return;
    const { trace, facts } = this;
    const index = trace.sessions.firstCell[execution.session]! + execution.cell;
    const shape = trace.shapes[trace.cells.shape[index]!]!;
    facts.sessionId = trace.sessions.ids[execution.session]!;
    facts.durationMs = trace.cells.durationMs[index]!;
    facts.cpuMillis = shape.cpuMillis;
    facts.memoryMb = shape.memoryMb;
    facts.gpuMillis = shape.gpuMillis;
    facts.vramMb = shape.vramMb;
    facts.status = status;
    facts.warmup = execution.submittedAt < this.config.warmupMs;
    facts.userId = trace.users[trace.sessions.user[execution.session]!]!;
    facts.jobId = this.jobs?.[index] ?? '';
    facts.gpuIds = this.cellGpus.textOf(execution);
    facts.recordedWaitMs = trace.cells.recordedWaitMs?.[index];
    cells.row(fillCellRow(this.row, execution, facts));
  }

  /** When the session opened and how often it migrated; undefined if it has not opened. */
  historyOf(session: number): { openedAt: number; migrated: number } | undefined {
    if (!this.includes(session)) return undefined;
    if (this.closedAt[session] === -1) return this.state!.sessions[session];
    return { openedAt: this.openedAt[session]!, migrated: this.migrated[session]! };
  }

  private noteClosed(session: number, at: number): void {
    if (this.closedAt[session] !== -1) return;
    const record = this.state!.sessions[session];
    if (record?.state !== 'closed') return;
    this.closedAt[session] = at;
    this.openedAt[session] = record.openedAt;
    this.migrated[session] = record.migrated;
    this.closed++;
    if (this.closed === this.closedAt.length) this.atDone = this.totalsAt(at);
  }

  private fact(fact: ReportFact, at: number): void {
    const { explain } = this.state!;
    if (explain !== null && explain.session === fact.session && explain.cell === fact.cell) {
      this.explained.push({ ...fact, at });
    }
    if (this.targets.events === undefined) return;
    const { host, session, cell, gpuMillis, detail } = fact;
    this.event(at, fact.fact, host, session, cell, gpuMillis, detail);
  }

  private event(
    at: number,
    name: string,
    host: number,
    session: number,
    cell: number,
    gpuMillis: number,
    detail: string,
  ): void {
    const id = session === -1 ? '' : this.trace.sessions.ids[session]!;
    this.targets.events!.row([at, name, host, id, cell, gpuMillis / 1000, detail]);
  }
}
