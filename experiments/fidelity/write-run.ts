import { NbosError } from '../../core/errors.ts';
import { pluralize } from '../../core/number-text.ts';
import { fillCellRow } from '../../core/record/cells-csv-row.ts';
import { GpuUsageSampler } from '../../core/record/gpus-csv-rows.ts';
import { JOURNAL_FILE } from '../../core/record/journal.ts';
import type { JournalHistory } from '../../core/record/journal-history.ts';
import { notReplayedText } from '../../core/record/recorded-run-history.ts';
import { CELL_STEP_INDEX, type Execution } from '../../core/state/execution.ts';
import { writeHosts, writeSessions, writeSummary } from '../../sim/record/end-of-run-files.ts';
import { Recorder } from '../../sim/record/recorder.ts';
import { type RunSummary, summarize } from '../../sim/record/summary.ts';
import { TimelineWriter } from '../../sim/record/timeline.ts';
import { mergeRecordings, type RecordedWork } from '../../sim/recorded/merge-recordings.ts';
import { idealGpuUsageOf } from '../../traces/inspect/ideal-gpu-usage.ts';
import { RunFolder } from '../../traces/runs/run-folder.ts';
import { summaryFromHistory } from './metrics-from-history.ts';
import {
  type JournalPart,
  joinLastRunParts,
  journalPartHistory,
  journalPartPolicy,
  parseJournal,
  replayJournalPart,
  whyReplayDiverges,
} from './read-journal.ts';
import { traceWithJournalIndexes } from './recorded-work-to-trace.ts';

/** The input of `writeRecordedRun`: a live run's event log, and the folder for its reports. */
export interface WriteRecordedRunOptions {
  readonly folder: string;
  readonly replace: boolean;
  /** the text of the run's journal, as newline-delimited JSON */
  readonly journal: string;
  readonly name: string;
  readonly warnings?: readonly string[];
  /** If given, the run folder leaves out every notebook whose kernel id is not in this set. */
  readonly kernels?: ReadonlySet<string>;
  readonly provenance: Readonly<Record<string, unknown>>;
}

/**
 * Writes the result folder of a live run: its journal (the scheduler's event log), and the same CSV
 * reports as for a simulation, produced by replaying that journal. If the gateway was restarted,
 * the reports cover only the journal's last section. If the replay does not reproduce the recorded
 * decisions, the only reports are cells.csv and summary.csv, computed from the events directly.
 * @throws NbosError journal-invalid, file-exists, file-unwritable
 */
export async function writeRecordedRun(
  run: WriteRecordedRunOptions,
): Promise<{ summary: RunSummary; warnings: string[] }> {
  const parts = await parseJournal(run.journal, JOURNAL_FILE);
  const { part, isWhole } = joinLastRunParts(parts);
  const folder = RunFolder.create(run.folder, { replace: run.replace });
  try {
    folder.write(JOURNAL_FILE, run.journal);
    const why = whyReplayDiverges(part);
    const { history, leftOut } = withoutOtherNotebooks(journalPartHistory(part), run.kernels);
    const summary =
      why === ''
        ? writeReports(part, mergeRecordings([history]), run.name, folder, leftOut)
        : writeFromRecord(history, run.name, folder);
    const warnings = why === '' ? [] : [notReplayedText(why, history).slice(0, -1)];
    warnings.push(...(run.warnings ?? []));
    if (leftOut.size > 0)
      warnings.push(
        `the figures of hosts and GPUs include ${pluralize(leftOut.size, 'other notebook')} of this site. Replay on a new site to measure the trace alone`,
      );
    if (!isWhole)
      warnings.push(`the gateway was started ${parts.length} times: reports tell the last part`);
    folder.finish({
      ...run.provenance,
      trace: { name: run.name },
      policy: part.policy instanceof NbosError ? part.start.policy : part.policy.name,
      config: part.config,
      live: {
        startedAt: new Date(part.start.epochMs).toISOString(),
        parts: parts.length,
        ...(leftOut.size > 0 && { otherSessions: [...leftOut] }),
      },
      warnings,
    });
    return { summary, warnings };
  } catch (error) {
    folder.abort();
    throw error;
  }
}

/** Drops the sessions that a replay has not played, with their cells. */
function withoutOtherNotebooks(
  all: JournalHistory,
  kernels: WriteRecordedRunOptions['kernels'],
): { history: JournalHistory; leftOut: ReadonlySet<number> } {
  const others = all.sessions.filter(({ id }) => kernels?.has(id) === false);
  const leftOut = new Set(others.map(({ session }) => session));
  const isKept = ({ session }: { session: number }): boolean => !leftOut.has(session);
  const kept = { sessions: all.sessions.filter(isKept), cells: all.cells.filter(isKept) };
  return { history: { ...all, ...kept }, leftOut };
}

function writeFromRecord(history: JournalHistory, name: string, folder: RunFolder): RunSummary {
  const { sessions } = mergeRecordings([history]);
  const cells = folder.csv('cells.csv');
  for (const cell of history.cells) {
    const { id: sessionId = '', user: userId = '' } = sessions.get(cell.session) ?? {};
    const status = cell.status === 'unknown' ? 'unfinished' : cell.status;
    const durationMs = cell.steps[CELL_STEP_INDEX.run]!;
    const facts = {
      sessionId,
      userId,
      jobId: '',
      gpuIds: '',
      durationMs,
      ...cell.need,
      warmup: false,
    };
    cells.row(fillCellRow([], cell, { ...facts, status }));
  }
  cells.close();
  const summary = { trace: name, ...summaryFromHistory(history) };
  writeSummary(folder.csv('summary.csv'), summary);
  return summary;
}

function writeReports(
  part: JournalPart,
  work: RecordedWork,
  name: string,
  folder: RunFolder,
  leftOut: ReadonlySet<number>,
): RunSummary {
  const cells = folder.csv('cells.csv');
  const events = folder.csv('events.csv');
  const rows = folder.csv('timeline.csv');
  const trace = traceWithJournalIndexes(work, name);
  const oracle = idealGpuUsageOf(trace);
  const timeline = new TimelineWriter(rows, part.config.timelineMs, oracle, work.endMs);
  const gpuRows = folder.csv('gpus.csv');
  const gpus = new GpuUsageSampler((row) => gpuRows.row(row), part.config.timelineMs, work.endMs);
  const measured = summarizeLiveRun(part, work, name, { cells, events, timeline, gpus, leftOut });
  for (const writer of [cells, events, rows, gpuRows]) writer.close();
  const { recorder, state, summary } = measured;
  writeSessions(folder.csv('sessions.csv'), { trace, recorder, state, endMs: work.endMs });
  writeHosts(folder.csv('hosts.csv'), { trace, recorder, state, endMs: work.endMs });
  writeSummary(folder.csv('summary.csv'), summary);
  return summary;
}

/**
 * Summarizes a live run by replaying a journal part through the scheduler. First check with
 * `whyReplayDiverges` that the replay reproduces the run.
 */
export function summarizeLiveRun(
  part: JournalPart,
  work: RecordedWork,
  name: string,
  targets: ConstructorParameters<typeof Recorder>[3] = {},
) {
  const { config } = part;
  const policy = journalPartPolicy(part);
  const trace = traceWithJournalIndexes(work, name);
  const recorder = new Recorder(trace, config, work.endMs, targets);
  const { core } = replayJournalPart(part, recorder);
  recorder.finish();
  recorder.cut(work.endMs, (execution: Execution) => work.endMs - execution.executedAt);
  const { state } = core;
  const submitted = [...work.sessions.values()].reduce((sum, { cells }) => sum + cells.length, 0);
  const summary = summarize({
    trace,
    policy,
    config,
    oracle: idealGpuUsageOf(trace),
    recorder,
    state,
    traceEndMs: work.endMs,
    endMs: work.endMs,
    submitted,
  });
  return { recorder, state, summary };
}
