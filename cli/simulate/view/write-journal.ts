import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { hasHistoryLines } from '../../../core/record/history/convert-old-part.ts';
import {
  sourceOfOlderRecord,
  writeOlderRecord,
} from '../../../core/record/history/from-older-record.ts';
import { HistoryRecorder } from '../../../core/record/history/recorder.ts';
import { JOURNAL_VERSION } from '../../../core/record/journal.ts';
import type { RecordedRunHistory } from '../../../core/record/recorded-run-history.ts';
import {
  type JournalPart,
  linesWithHistory,
  readJournal,
  whyReplayDiverges,
} from '../../../experiments/fidelity/read-journal.ts';
import {
  epochOfOrigin,
  readHistoryFromReports,
} from '../../../experiments/fidelity/run-history.ts';
import { journalFileName } from '../../../live/gateway/index.ts';
import type { ParsedArguments } from '../../arguments.ts';
import { loadRepeatableRun, type RepeatableRun, repeatRun } from '../repeat-run.ts';
import { HistoryPartWriter, type ViewedRun } from './part-writer.ts';

/** Writes the history of a simulated run into `folder`; see `writeRunHistory`. */
export async function writeSimulatedJournal(
  given: ParsedArguments,
  folder: string,
  run: string,
): Promise<string> {
  return writeRunHistory(given, folder, run, await loadRepeatableRun(given, run));
}

/**
 * Repeats a simulation, which records the same lines as a gateway, and returns ''. If `again` says
 * why it cannot be repeated, or the repetition does not match the run's reports, it makes the lines
 * from those reports, and returns a note that says so.
 */
export async function writeRunHistory(
  given: ParsedArguments,
  folder: string,
  run: string,
  again: RepeatableRun | string,
): Promise<string> {
  const history = await readHistoryFromReports(run);
  if (typeof again === 'string') return writeFromReports(folder, history, again);
  const parts = new HistoryPartWriter(folder, viewedSimulation(again));
  let lastAt = 0;
  const why = await repeatRun(given, again, history, {
    watch: ({ core }) => {
      const recorder = new HistoryRecorder(core.state, parts.records, { isSimulated: true });
      parts.begin(0, recorder.source(false));
      return (event, effects) => {
        if (event.at > lastAt) parts.beginNextPartIfFull();
        lastAt = event.at;
        recorder.after(event, effects);
        recorder.flush();
      };
    },
  });
  if (why === '') {
    parts.close(Math.max(lastAt, again.config.untilMs > 0 ? history.untilMs : 0));
    return '';
  }
  for (const name of readdirSync(folder)) rmSync(join(folder, name));
  return writeFromReports(folder, history, why);
}

function viewedSimulation({ trace, policyName, config }: RepeatableRun): ViewedRun {
  const { sessions, users } = trace;
  return {
    policy: policyName,
    config,
    epochMs: epochOfOrigin(trace.originMs),
    sessionLine: (session) => {
      const id = sessions.ids[session]!;
      const user = users[sessions.user[session]!]!;
      return { t: 'session', session, kernel: id, user, path: id, name: '' };
    },
    hostName: () => undefined,
  };
}

/**
 * Writes the history of a live run into `folder`, for the dashboard. Parts from before history
 * lines are converted. If today's scheduler does not repeat one, its lines are made from the run's
 * reports if those cover it, else from its decisions. Returns a note if so, else ''.
 */
export async function writeRecordedJournal(folder: string, run: string): Promise<string> {
  const parts = await readJournal(run);
  const whys = parts.map((part) => (hasHistoryLines(part.start) ? '' : whyReplayDiverges(part)));
  const reports = whys.some(Boolean) ? await readHistoryFromReports(run) : undefined;
  const isReported = ({ start }: JournalPart): boolean =>
    start.epochMs === reports?.epochMs && reports.hosts.length > 0;
  const replaced = parts.findLastIndex((part, at) => isReported(part) && whys[at] !== '');
  let note = '';
  for (const part of parts)
    if (replaced === -1 || !isReported(part)) note = writePart(folder, part) ?? note;
  if (reports === undefined || replaced === -1) return note;
  // Take the hosts' names from the journal, because the CSV reports identify hosts only by number.
  const names = new Map(parts.filter(isReported).flatMap((part) => [...part.hosts]));
  const hosts = reports.hosts.map((host) => ({ ...host, name: names.get(host.host) ?? host.name }));
  return writeFromReports(folder, { ...reports, hosts }, whys[replaced]!);
}

/** Writes a part without the scheduler's events, which no page reads. Returns its note, if any. */
function writePart(folder: string, part: JournalPart): string | undefined {
  const { snapshot, ...start } = part.start;
  const all = linesWithHistory(part);
  const lastEvent = all.findLast(({ t }) => t === 'event');
  // The last event tells when the part ends.
  const lines = all.filter((line) => line.t !== 'event' || line === lastEvent);
  const text = [{ ...start, v: JOURNAL_VERSION }, ...lines].map((line) => JSON.stringify(line));
  const name = journalFileName(start.epochMs, snapshot?.now ?? 0);
  writeFileSync(join(folder, `${name}.ndjson`), `${text.join('\n')}\n`);
  return lines.find((line) => line.t === 'history')?.note;
}

/** Returns the note to show to the user. */
function writeFromReports(folder: string, history: RecordedRunHistory, why: string): string {
  const { policy, config, epochMs, fromMs } = history;
  const sessions = new Map(history.sessions.map((each) => [each.session, each]));
  const hostNames = new Map(history.hosts.map(({ host, name }) => [host, name]));
  const parts = new HistoryPartWriter(folder, {
    policy,
    config,
    epochMs,
    sessionLine: (session) => {
      const { id: kernel, user, path } = sessions.get(session)!;
      return { t: 'session', session, kernel, user, path, name: '' };
    },
    hostName: (host) => hostNames.get(host),
  });
  const source = sourceOfOlderRecord(history, why);
  for (const at of writeOlderRecord(history, parts.records))
    if (parts.hasBegun) parts.beginNextPartIfFull();
    else if (at >= fromMs) parts.begin(fromMs, source);
  if (!parts.hasBegun) parts.begin(fromMs, source);
  parts.close(history.untilMs);
  return source.note!;
}
