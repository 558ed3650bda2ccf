import { renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from 'pino';
import type { SchedulerEffect } from '../../../core/effects.ts';
import type { SchedulerEvent } from '../../../core/events.ts';
import {
  type CellRowExtraFields,
  type CsvField,
  fillCellRow,
  taskCompletionMs,
} from '../../../core/record/cells-csv-row.ts';
import { CellGpuTracker, GpuUsageSampler } from '../../../core/record/gpus-csv-rows.ts';
import { hostRow } from '../../../core/record/hosts-csv-row.ts';
import { JOURNAL_FILE } from '../../../core/record/journal.ts';
import { CELL_STEP_INDEX, type Execution, startDelayMs } from '../../../core/state/execution.ts';
import { RunFolder } from '../../../traces/runs/run-folder.ts';
import type { CsvWriter } from '../../../util/files/csv.ts';
import type { AtomicOutputFile } from '../../../util/files/output.ts';
import type { SchedulerLoop } from '../control/scheduler-loop.ts';
import type { JournalRecorder } from './journal.ts';

export interface RunReportWriterOptions {
  /** the reports are written to the subdirectory `run` of this directory */
  folder: string;
  policy: string;
  version: string;
  loop: SchedulerLoop;
  log: Logger;
}

interface SessionSums {
  id: string;
  user: string;
  openedAt: number;
  closedAt: number;
  gpuMillis: number;
  cells: number;
  completed: number;
  migrated: number;
  busyGpuMs: number;
  delaySum: number;
  delayMax: number;
  tctSum: number;
  lostMs: number;
}

/** The shortest interval of the rows of gpus.csv. */
const SAMPLE_MS = 60_000;
const MS_PER_HOUR = 3_600_000;
const GPU_MS_PER_HOUR = 1000 * MS_PER_HOUR;
/**
 * The directory of the running gateway's reports. It is renamed to `run` when the gateway exits.
 */
const UNFINISHED = 'run-now';

/** Writes CSV reports of this gateway's run, with the same columns as a simulation's. */
export class RunReportWriter {
  readonly #options: RunReportWriterOptions;
  /** the directory of reports being written; undefined after a write error, or once finished */
  #run: RunFolder | undefined;
  #cells: CsvWriter | undefined;
  #gpus: CsvWriter | undefined;
  readonly #samples = new GpuUsageSampler((row) => this.#gpus?.row(row), SAMPLE_MS, 0);
  readonly #cellGpus = new CellGpuTracker();
  readonly #row: CsvField[] = [];
  readonly #sessions = new Map<number, SessionSums>();

  constructor(options: RunReportWriterOptions) {
    this.#options = options;
    this.#attempt(() => {
      this.#run = RunFolder.create(join(options.folder, UNFINISHED), { replace: true });
      this.#cells = this.#run.csv('cells.csv');
      this.#gpus = this.#run.csv('gpus.csv');
    });
  }

  /** On an error, abandons the report instead of disturbing running cells. */
  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#options.log.error({ err: error }, 'there will be no report of this run');
      this.#run?.abort();
      this.#run = undefined;
      this.#cells = undefined;
      this.#gpus = undefined;
    }
  }

  /** Call it before the scheduler's step at the time `at`. */
  before(at: number): void {
    this.#attempt(() => this.#samples.before(at, this.#options.loop.core.state));
  }

  named(session: number, id: string, user: string): void {
    const known = this.#sessions.get(session);
    if (known !== undefined) {
      Object.assign(known, { id, user });
      return;
    }
    this.#sessions.set(session, {
      id,
      user,
      openedAt: this.#options.loop.now(),
      closedAt: -1,
      gpuMillis: 0,
      cells: 0,
      completed: 0,
      migrated: 0,
      busyGpuMs: 0,
      delaySum: 0,
      delayMax: 0,
      tctSum: 0,
      lostMs: 0,
    });
  }

  after(event: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    if (event.kind === 'session-opened' || event.kind === 'session-adopted') {
      const session = this.#sessions.get(event.session);
      if (session !== undefined) session.gpuMillis = event.need.gpuMillis;
    } else if (event.kind === 'session-closed') {
      const session = this.#sessions.get(event.session);
      if (session !== undefined) session.closedAt = event.at;
    }
    for (const effect of effects) {
      this.#cellGpus.note(effect, this.#options.loop.core.state);
      if (effect.kind === 'reply') this.#replied(effect.execution, effect.status);
    }
  }

  #replied(execution: Readonly<Execution>, status: CellRowExtraFields['status']): void {
    const session = this.#sessions.get(execution.session);
    if (session === undefined) return;
    const { need, steps } = execution;
    const runMs = steps[CELL_STEP_INDEX.run]!;
    session.cells++;
    session.lostMs += steps[CELL_STEP_INDEX.lost]!;
    session.migrated = this.#options.loop.core.state.sessions[execution.session]?.migrated ?? 0;
    if (status === 'completed') {
      const delay = startDelayMs(execution);
      session.completed++;
      session.busyGpuMs += runMs * need.gpuMillis;
      session.delaySum += delay;
      session.delayMax = Math.max(session.delayMax, delay);
      session.tctSum += taskCompletionMs(execution);
    }
    const names = { sessionId: session.id, userId: session.user, jobId: '' };
    const gpuIds = this.#cellGpus.textOf(execution);
    const facts = { ...names, gpuIds, durationMs: runMs, ...need, status, warmup: false };
    this.#attempt(() => this.#cells?.row(fillCellRow(this.#row, execution, facts)));
  }

  /** Finishes the CSV reports and moves them to the directory `run`. Called once, at shutdown. */
  async write(journal: JournalRecorder): Promise<void> {
    const { folder, policy, version, loop } = this.#options;
    const run = this.#run;
    if (run === undefined) return;
    this.#run = undefined;
    try {
      this.#cells!.close();
      this.#cells = undefined;
      this.#samples.before(loop.now() - 1, loop.core.state);
      this.#samples.take(loop.now(), loop.core.state);
      this.#gpus!.close();
      this.#gpus = undefined;
      this.#writeSessions(run.csv('sessions.csv'));
      this.#writeHosts(run.csv('hosts.csv'));
      await copyJournal(journal, run.file(JOURNAL_FILE));
      run.finish({
        code: version,
        policy,
        live: true,
        config: loop.core.state.config,
        epochMs: loop.epochMs,
        reports: ['cells.csv', 'sessions.csv', 'hosts.csv', 'gpus.csv'],
      });
      rmSync(join(folder, 'run'), { recursive: true, force: true });
      renameSync(run.path, join(folder, 'run'));
    } catch (error) {
      run.abort();
      throw error;
    }
  }

  #writeSessions(writer: CsvWriter): void {
    const now = this.#options.loop.now();
    for (const session of this.#sessions.values()) {
      const { gpuMillis, closedAt, openedAt, busyGpuMs } = session;
      const openMs = (closedAt === -1 ? now : closedAt) - openedAt;
      const demanded = (gpuMillis * openMs) / GPU_MS_PER_HOUR;
      const busy = busyGpuMs / GPU_MS_PER_HOUR;
      const row = [
        session.id,
        session.user,
        openedAt,
        closedAt === -1 ? null : closedAt,
        gpuMillis / 1000,
        session.cells,
        session.completed,
        session.migrated,
        demanded,
        busy,
        demanded === 0 ? null : busy / demanded,
        session.delaySum,
        session.delayMax,
        session.tctSum,
        session.lostMs,
      ];
      writer.row(row);
    }
    writer.close();
  }

  #writeHosts(writer: CsvWriter): void {
    const { loop } = this.#options;
    const { state } = loop.core;
    const now = loop.now();
    for (const host of state.hosts) writer.row(hostRow(state, host, now));
    writer.close();
  }
}

/**
 * Copies the journal without parsing it. Speed matters, because this runs during shutdown while
 * clients wait for the next gateway.
 */
async function copyJournal(journal: JournalRecorder, file: AtomicOutputFile): Promise<void> {
  for await (const lines of journal.pieces()) file.write(lines);
  file.close();
}
