import { NbosError } from '../../core/errors.ts';
import { pluralize } from '../../core/number-text.ts';
import { type CellRowExtraFields, fillCellRow } from '../../core/record/cells-csv-row.ts';
import { GpuUsageSampler } from '../../core/record/gpus-csv-rows.ts';
import { runRecordOf } from '../../core/record/history/run-record.ts';
import { JOURNAL_FILE } from '../../core/record/journal.ts';
import type { JournalHistory } from '../../core/record/journal-history.ts';
import { notReplayedText, type PastCell } from '../../core/record/recorded-run-history.ts';
import { CELL_STEP_INDEX, type Execution } from '../../core/state/execution.ts';
import { deviceIdsInBits } from '../../core/state/gpu.ts';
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
  readPartHistory,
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
 * Writes the result folder of a live run: its journal, and the CSV reports of a simulation.
 * cells.csv comes from the journal's history lines. The other reports also count what no page
 * shows, such as container starts, so they come from a replay. If that does not reproduce the
 * recorded decisions, summary.csv is the only other report. If the gateway was restarted, the
 * reports cover only the journal's last section.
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
    const { history, leftOut } = withoutOtherNotebooks(recordedRunOf(part, why), run.kernels);
    writeCells(history, folder);
    const summary =
      why === ''
        ? writeReports(part, mergeRecordings([history]), run.name, folder, leftOut)
        : writeSummaryFromRecord(history, run.name, folder);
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

/** The part's hosts, notebooks and cells. An old part that replays is converted first. */
function recordedRunOf(part: JournalPart, whyNotReplayed: string): JournalHistory {
  if (whyNotReplayed !== '') return journalPartHistory(part);
  return { ...runRecordOf(part.start, readPartHistory(part)), uncertain: 0 };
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

/** Writes the cells that the dashboard shows. Those that have ended come first, in that order. */
function writeCells(history: JournalHistory, folder: RunFolder): void {
  const { sessions } = mergeRecordings([history]);
  const cells = folder.csv('cells.csv');
  const endOf = ({ endedAt }: PastCell): number => (endedAt === -1 ? Number.MAX_VALUE : endedAt);
  for (const cell of history.cells.toSorted((a, b) => endOf(a) - endOf(b))) {
    const { id: sessionId = '', user: userId = '' } = sessions.get(cell.session) ?? {};
    const facts: CellRowExtraFields = {
      sessionId,
      userId,
      jobId: '',
      gpuIds: deviceIdsInBits(cell.devices ?? 0).join(' '),
      durationMs: cell.endedAt === -1 ? 0 : cell.steps[CELL_STEP_INDEX.run]!,
      ...cell.need,
      warmup: cell.submittedAt < history.config.warmupMs,
      status: cell.status === 'unknown' ? 'unfinished' : cell.status,
    };
    cells.row(fillCellRow([], cell, facts));
  }
  cells.close();
}

function writeSummaryFromRecord(
  history: JournalHistory,
  name: string,
  folder: RunFolder,
): RunSummary {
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
  const events = folder.csv('events.csv');
  const rows = folder.csv('timeline.csv');
  const trace = traceWithJournalIndexes(work, name);
  const oracle = idealGpuUsageOf(trace);
  const timeline = new TimelineWriter(rows, part.config.timelineMs, oracle, work.endMs);
  const gpuRows = folder.csv('gpus.csv');
  const gpus = new GpuUsageSampler((row) => gpuRows.row(row), part.config.timelineMs, work.endMs);
  const measured = summarizeLiveRun(part, work, name, { events, timeline, gpus, leftOut });
  for (const writer of [events, rows, gpuRows]) writer.close();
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
