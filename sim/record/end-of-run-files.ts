import { SUMMARY_COLUMNS } from '../../core/record/columns.ts';
import { hostRow } from '../../core/record/hosts-csv-row.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import type { Trace } from '../../traces/native/trace.ts';
import type { CsvWriter } from '../../util/files/csv.ts';
import type { Recorder } from './recorder.ts';
import type { RunSummary } from './summary.ts';

const MS_PER_HOUR = 3_600_000;
const GPU_MS_PER_HOUR = 1000 * MS_PER_HOUR;

/** The data of a finished simulation from which sessions.csv and hosts.csv are written. */
export interface FinishedSimulation {
  readonly trace: Trace;
  readonly recorder: Recorder;
  readonly state: SchedulerState;
  /**
   * when the simulation stopped; sessions still open and hosts still up are counted until this time
   */
  readonly endMs: number;
}

/** Writes sessions.csv, in the order of the trace. */
export function writeSessions(writer: CsvWriter | undefined, run: FinishedSimulation): void {
  if (writer === undefined) return;
  const { trace, recorder, endMs } = run;
  const { sessions, shapes, users } = trace;
  for (let id = 0; id < sessions.count; id++) {
    const session = recorder.historyOf(id);
    if (session === undefined) continue; // the simulation stopped before this session opened
    const closed = recorder.closedAt[id]!;
    const openMs = (closed === -1 ? endMs : closed) - session.openedAt;
    const gpuMillis = shapes[sessions.shape[id]!]!.gpuMillis;
    const demanded = (gpuMillis * openMs) / GPU_MS_PER_HOUR;
    const busy = recorder.busyGpuMsOf[id]! / GPU_MS_PER_HOUR;
    const row = [
      sessions.ids[id]!,
      users[sessions.user[id]!]!,
      session.openedAt,
      closed === -1 ? null : closed,
      gpuMillis / 1000,
      recorder.submittedCells[id]!,
      recorder.completedCells[id]!,
      session.migrated,
      demanded,
      busy,
      demanded === 0 ? null : busy / demanded,
      recorder.delaySum[id]!,
      recorder.delayMax[id]!,
      recorder.tctSum[id]!,
      recorder.lostSum[id]!,
    ];
    writer.row(row);
  }
  writer.close();
}

/** Writes hosts.csv, in the order in which hosts were asked for. */
export function writeHosts(
  writer: CsvWriter | undefined,
  { state, endMs }: FinishedSimulation,
): void {
  if (writer === undefined) return;
  for (const host of state.hosts) writer.row(hostRow(state, host, endMs));
  writer.close();
}

/** Writes summary.csv: one row. */
export function writeSummary(writer: CsvWriter | undefined, summary: RunSummary): void {
  if (writer === undefined) return;
  writer.row(SUMMARY_COLUMNS.map(({ name }) => summary[name] ?? null));
  writer.close();
}
