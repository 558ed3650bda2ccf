import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SchedulerEvent } from '../../../core/events.ts';
import {
  JOURNAL_VERSION,
  type JournalLine,
  type JournalSessionLine,
  type JournalStart,
} from '../../../core/record/journal.ts';
import {
  type HistoryViewMessage,
  notReplayedText,
  type RecordedRunHistory,
} from '../../../core/record/recorded-run-history.ts';
import type { SchedulerCore } from '../../../core/scheduler.ts';
import {
  journalPartHistory,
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

const PART_EVENTS = 20_000;
const PART_CELLS = 10_000;

/**
 * Writes a simulated run into `folder` as files for the dashboard. If a rerun matches the run's
 * reports, writes a journal in the gateway's format and returns ''. Otherwise writes the data of
 * the reports, and returns a note on why the run could not be reproduced.
 */
export async function writeSimulatedJournal(
  given: ParsedArguments,
  folder: string,
  run: string,
): Promise<string> {
  const history = await readHistoryFromReports(run);
  const again = await loadRepeatableRun(given, run);
  if (typeof again === 'string') return writeRecord(folder, history, again);
  let writer: JournalPartWriter | undefined;
  const why = await repeatRun(given, again, history, {
    watch: ({ core }) => {
      writer = new JournalPartWriter(folder, again, core);
      return writer.event.bind(writer);
    },
  });
  writer?.close();
  if (why === '') return '';
  for (const name of readdirSync(folder)) rmSync(join(folder, name));
  return writeRecord(folder, history, why);
}

/**
 * Writes a recorded live run into `folder` as files for the dashboard. A journal part that the
 * current scheduler cannot reproduce is replaced by its recorded outcomes, taken from the run's
 * reports if they cover that part, else from the journal. Returns a note if so, else ''.
 */
export async function writeRecordedJournal(folder: string, run: string): Promise<string> {
  const parts = await readJournal(run);
  const whys = parts.map(whyReplayDiverges);
  const reports = whys.some(Boolean) ? await readHistoryFromReports(run) : undefined;
  const isReported = ({ start }: (typeof parts)[number]): boolean =>
    start.epochMs === reports?.epochMs && reports.hosts.length > 0;
  const replaced = parts.findLastIndex((part, at) => isReported(part) && whys[at] !== '');
  let note = '';
  for (const [at, part] of parts.entries()) {
    const { start, lines } = part;
    if (replaced !== -1 && isReported(part)) continue;
    if (whys[at] !== '') note = writeRecord(folder, journalPartHistory(part), whys[at]!);
    else writePart(folder, start.epochMs, start.snapshot?.now ?? 0, [start, ...lines]);
  }
  if (reports === undefined || replaced === -1) return note;
  // Take the hosts' names from the journal, because the CSV reports identify hosts only by number.
  const names = new Map(parts.filter(isReported).flatMap((part) => [...part.hosts]));
  const hosts = reports.hosts.map((host) => ({ ...host, name: names.get(host.host) ?? host.name }));
  return writeRecord(folder, { ...reports, hosts }, whys[replaced]!);
}

/**
 * Writes a run's recorded history as one file per time range, so that the dashboard holds only
 * about PART_CELLS cells at once. Returns the note to show to the user.
 */
function writeRecord(folder: string, history: RecordedRunHistory, why: string): string {
  const note = notReplayedText(why, history);
  const { policy, config, epochMs, missing, isSimulated } = history;
  let cells = [...history.cells];
  const ends = Float64Array.from(cells, ({ endedAt }) => endedAt).sort();
  const cuts = ends.filter((at, index) => at > history.fromMs && (index + 1) % PART_CELLS === 0);
  let fromMs = history.fromMs;
  for (const cut of new Set([...cuts, history.untilMs])) {
    // Times are whole milliseconds, so cutting at a half millisecond puts the end of each cell into
    // exactly one file.
    const untilMs = cut === history.untilMs ? cut : cut + 0.5;
    const isIn = (since: number, until: number): boolean =>
      since <= untilMs && (until === -1 || until >= fromMs);
    cells = cells.filter(({ endedAt }) => endedAt === -1 || endedAt >= fromMs);
    const part = {
      policy,
      config,
      epochMs,
      missing,
      isSimulated,
      fromMs,
      untilMs,
      hosts: history.hosts.filter(({ requestedAt, endAt }) => isIn(requestedAt, endAt)),
      sessions: history.sessions.filter(({ openedAt, closedAt }) => isIn(openedAt, closedAt)),
      cells: cells.filter(({ submittedAt }) => submittedAt <= untilMs),
      levels: history.levels,
    };
    writePart(folder, epochMs, Math.ceil(fromMs), [{ t: 'record', note, history: part }]);
    fromMs = untilMs;
  }
  return note;
}

function writePart(
  folder: string,
  epochMs: number,
  fromMs: number,
  lines: readonly (JournalLine | HistoryViewMessage)[],
): void {
  const text = lines.map((line) => `${JSON.stringify(line)}\n`).join('');
  writeFileSync(join(folder, `${journalFileName(epochMs, fromMs)}.ndjson`), text);
}

/**
 * Writes a simulation's events in the format of a gateway's journal, so that the dashboard can
 * replay them. The events are split into files; each after the first begins with a scheduler
 * snapshot.
 */
export class JournalPartWriter {
  readonly #folder: string;
  readonly #run: RepeatableRun;
  readonly #core: SchedulerCore;
  readonly #open = new Map<number, JournalSessionLine>();
  #from = -1;
  #lines: string[] = [];
  #events = 0;
  #bytes = 0;
  #snapshotBytes = 0;

  constructor(folder: string, run: RepeatableRun, core: SchedulerCore) {
    this.#folder = folder;
    this.#run = run;
    this.#core = core;
    this.#begin({});
  }

  #begin(from: Pick<JournalStart, 'snapshot'>): void {
    const { trace, policyName: policy, config } = this.#run;
    this.#from = from.snapshot === undefined ? 0 : Math.max(this.#from + 1, this.#core.state.now);
    const epochMs = epochOfOrigin(trace.originMs);
    this.#events = 0;
    this.#bytes = 0;
    this.#line({ t: 'start', v: JOURNAL_VERSION, policy, config, epochMs, ...from });
    this.#snapshotBytes = this.#bytes;
    for (const session of this.#open.values()) this.#line(session);
  }

  #line(line: JournalLine): void {
    const text = JSON.stringify(line);
    this.#lines.push(text);
    this.#bytes += text.length;
  }

  event(event: SchedulerEvent): void {
    const { inBatch } = this.#core.state;
    if (event.kind === 'session-opened') this.#named(event.session);
    else if (event.kind === 'session-closed') this.#open.delete(event.session);
    this.#line({ t: 'event', event, ...(inBatch ? { more: true } : {}) });
    this.#events++;
    const isFull = this.#events >= PART_EVENTS && this.#bytes > 2 * this.#snapshotBytes;
    if (!inBatch && isFull) {
      this.close();
      this.#begin({ snapshot: this.#core.snapshot() });
    }
  }

  #named(session: number): void {
    const { sessions, users } = this.#run.trace;
    const id = sessions.ids[session]!;
    const user = users[sessions.user[session]!]!;
    const line: JournalSessionLine = {
      t: 'session',
      session,
      kernel: id,
      user,
      path: id,
      name: '',
    };
    this.#open.set(session, line);
    this.#line(line);
  }

  close(): void {
    const name = journalFileName(epochOfOrigin(this.#run.trace.originMs), this.#from);
    writeFileSync(join(this.#folder, `${name}.ndjson`), `${this.#lines.join('\n')}\n`);
    this.#lines = [];
  }
}
