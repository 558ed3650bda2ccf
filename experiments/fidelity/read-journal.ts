import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { resolveRecordedConfig } from '../../core/config/config.ts';
import type { Config } from '../../core/config/options.ts';
import type { SchedulerEffect } from '../../core/effects.ts';
import { NbosError } from '../../core/errors.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import type { Policy } from '../../core/policies/policy.ts';
import {
  convertOldPart,
  hasHistoryLines,
  withoutPauses,
} from '../../core/record/history/convert-old-part.ts';
import { HISTORY_LINE_KINDS } from '../../core/record/history/lines.ts';
import type { HistoryReader } from '../../core/record/history/reader.ts';
import { readHistory, runRecordOf } from '../../core/record/history/run-record.ts';
import {
  effectsTextForHash,
  JOURNAL_FILE,
  JOURNAL_VERSION,
  type JournalEffectsHash,
  type JournalLine,
  type JournalSessionLine,
  type JournalStart,
} from '../../core/record/journal.ts';
import { historyOfJournalPart, type JournalHistory } from '../../core/record/journal-history.ts';
import { compareReplayWithJournal, REPLAY_DIVERGED_TEXT } from '../../core/record/replay-check.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import type { SchedulerOptions } from '../../core/state/state.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';

/**
 * One section of a journal, the log of a live run's scheduler events. A section runs from one
 * `start` line, written for example when the gateway starts, to the next.
 */
export interface JournalPart {
  readonly start: JournalStart;
  /**
   * The scheduling policy, or the error from loading its file, in which case no replay is possible.
   */
  readonly policy: Policy | NbosError;
  /** the recorded configuration, with defaults for options added after the journal was written */
  readonly config: Config;
  /** all journal lines of this section, except for its opening `start` line */
  readonly lines: readonly JournalLine[];
  readonly events: readonly SchedulerEvent[];
  /** the journal lines that identify each notebook session, by the session number in events */
  readonly sessions: ReadonlyMap<number, JournalSessionLine>;
  /** each host's id, by the host number that events use */
  readonly hosts: ReadonlyMap<number, string>;
  readonly hashes: readonly JournalEffectsHash[];
}

/** Reads journal.ndjson of a run folder. @throws NbosError file-not-found, as `parseJournal` */
export async function readJournal(folder: string): Promise<JournalPart[]> {
  const file = join(folder, JOURNAL_FILE);
  if (!existsSync(file))
    throw new NbosError(
      'file-not-found',
      `${folder} has no ${JOURNAL_FILE}`,
      'Name a run folder that nbos replay wrote.',
    );
  return parseJournal(readFileSync(file, 'utf8'), file);
}

/**
 * Parses a journal (the scheduler's event log) into one section per `start` line. Ignores a
 * truncated last line, which a killed writer may leave.
 * @throws NbosError journal-invalid, format-version
 */
export async function parseJournal(text: string, where: string): Promise<JournalPart[]> {
  const rows = text.split('\n');
  if (rows.at(-1) === '') rows.pop();
  const parts: JournalPart[] = [];
  let part: Mutable | undefined;
  for (const [index, row] of rows.entries()) {
    const place = `${where}:${index + 1}`;
    const line = lineOf(row);
    if (line === undefined) {
      if (index === rows.length - 1) break;
      throw invalid(place, 'no line of a journal');
    }
    if (line.t === 'start') {
      part = await startedPart(line, place);
      parts.push(part);
      continue;
    }
    if (part === undefined) throw invalid(place, 'a journal begins with a start');
    part.lines.push(line);
    if (line.t === 'event') part.events.push(line.event);
    else if (line.t === 'session') part.sessions.set(line.session, line);
    else if (line.t === 'host') part.hosts.set(line.host, line.id);
    else if (line.t === 'effects') part.hashes.push(line);
  }
  if (parts.length === 0) throw invalid(where, 'it holds no journal');
  return parts;
}

interface Mutable extends JournalPart {
  readonly lines: JournalLine[];
  readonly events: SchedulerEvent[];
  readonly sessions: Map<number, JournalSessionLine>;
  readonly hosts: Map<number, string>;
  readonly hashes: JournalEffectsHash[];
}

const LINE_KINDS = new Set<JournalLine['t']>([
  ...(['start', 'event', 'session', 'host', 'kernel', 'outcome', 'effects'] as const),
  ...HISTORY_LINE_KINDS,
]);

function lineOf(row: string): JournalLine | undefined {
  try {
    const line = JSON.parse(row) as JournalLine;
    return LINE_KINDS.has(line?.t) ? line : undefined;
  } catch {
    return undefined;
  }
}

async function startedPart(start: JournalStart, place: string): Promise<Mutable> {
  if (start.v > JOURNAL_VERSION)
    throw new NbosError(
      'format-version',
      `${place}: version ${start.v}; this program reads up to ${JOURNAL_VERSION}`,
      'Update NotebookOS.',
    );
  if (typeof start.policy !== 'string' || typeof start.config !== 'object' || start.config === null)
    throw invalid(place, 'a start must have a policy and a configuration');
  const policy = await resolvePolicy(start.policy).then(
    (found) => found.policy,
    (error: unknown) => {
      if (error instanceof NbosError) return error;
      throw error;
    },
  );
  const config = resolveRecordedConfig(start.config);
  const names = { sessions: new Map(), hosts: new Map() };
  return { start, policy, config, lines: [], events: [], ...names, hashes: [] };
}

function invalid(place: string, what: string): NbosError {
  return new NbosError('journal-invalid', `${place}: ${what}`, 'Download the journal again.');
}

/**
 * The policy that a journal part was recorded with.
 * @throws NbosError if its file cannot be loaded
 */
export function journalPartPolicy({ policy }: JournalPart): Policy {
  if (policy instanceof NbosError) throw policy;
  return policy;
}

/** The lines of a part, with history lines. A part of an earlier release is converted. */
export function linesWithHistory({ start, lines, policy }: JournalPart): readonly JournalLine[] {
  if (hasHistoryLines(start)) return lines;
  const decider = policy instanceof NbosError ? unloadablePolicyText(policy) : policy;
  return withoutPauses(convertOldPart({ start, lines, policy: decider }, createHash('sha256')));
}

function unloadablePolicyText({ message }: NbosError): string {
  return `its policy cannot be loaded (${message})`;
}

/** What the pages would show of a part at its end. */
export function readPartHistory(part: JournalPart): HistoryReader {
  return readHistory(linesWithHistory(part));
}

/** Reads the hosts, sessions and cells from a journal part, without running the scheduler. */
export function journalPartHistory({ start, lines }: JournalPart): JournalHistory {
  return hasHistoryLines(start)
    ? { ...runRecordOf(start, readHistory(lines)), uncertain: 0 }
    : historyOfJournalPart(start, lines);
}

/**
 * Returns '' if this version of the scheduler makes the same decisions as the journal part records,
 * else the reason why not. `replayJournalPart` describes the live run only if this returns ''.
 */
export function whyReplayDiverges(part: JournalPart): string {
  if (part.policy instanceof NbosError) return unloadablePolicyText(part.policy);
  try {
    const core = coreOf(part, {});
    const left = compareReplayWithJournal(part.start, part.lines, ({ event }) => core.step(event));
    if (typeof left !== 'object') return left ?? '';
    const hash = createHash('sha256').update(left.text).digest('hex');
    return hash === left.hash ? '' : REPLAY_DIVERGED_TEXT;
  } catch {
    // Events and snapshots from another scheduler version can cause any kind of error.
    return REPLAY_DIVERGED_TEXT;
  }
}

function coreOf(part: JournalPart, options: SchedulerOptions): SchedulerCore {
  const { config, start } = part;
  return start.snapshot === undefined
    ? SchedulerCore.create(config, journalPartPolicy(part), options)
    : SchedulerCore.restore(start.snapshot, config, journalPartPolicy(part), options);
}

/**
 * Joins the last sections that one gateway has written, since a long run fills several files.
 * Returns only the very last if lines were lost between them, or if they lack history lines and
 * this scheduler does not repeat them all.
 */
export function joinLastRunParts(parts: readonly JournalPart[]): {
  part: JournalPart;
  isWhole: boolean;
} {
  const last = parts.at(-1)!;
  const first = parts.findLastIndex(
    ({ start }, at) =>
      start.snapshot === undefined || parts[at - 1]?.start.epochMs !== start.epochMs,
  );
  const own = parts.slice(first);
  const joined: JournalPart = {
    ...own[0]!,
    // Drop the checksums of the scheduler's decisions. They restart in each journal section, so
    // they are valid only for a section on its own.
    lines: own.flatMap(({ lines }) => lines.filter(({ t }) => t !== 'effects')),
    hashes: [],
    events: own.flatMap(({ events }) => events),
    sessions: new Map(own.flatMap(({ sessions }) => [...sessions])),
    hosts: new Map(own.flatMap(({ hosts }) => [...hosts])),
  };
  // A gateway begins a section right after the last event of the one before, and ends that one
  // with a hash unless a write error has cut it off.
  const continues = ({ start }: JournalPart, before: JournalPart): boolean =>
    before.lines.at(-1)?.t === 'effects' && before.events.at(-1)?.at === start.snapshot?.now;
  const isComplete = (): boolean =>
    hasHistoryLines(last.start)
      ? own.slice(1).every((each, at) => continues(each, own[at]!))
      : [...own, joined].every((each) => whyReplayDiverges(each) === '');
  return own.length > 1 && isComplete()
    ? { part: joined, isWhole: first === 0 }
    : { part: last, isWhole: parts.length === 1 };
}

/** Observes the replay of a recorded run, like the simulator's observers. */
export interface ReplayObserver {
  watch(state: SchedulerCore['state']): void;
  before(at: number): void;
  after(event: SchedulerEvent, effects: readonly SchedulerEffect[]): void;
}

/** The result of replaying recorded events: the final scheduler, and whether its output matched. */
export interface JournalReplayResult {
  readonly core: SchedulerCore;
  /**
   * Whether the replayed scheduler output matches every hash in the journal; true if it has no
   * hashes.
   */
  readonly isSame: boolean;
  /** number of replayed events whose scheduler output was checked against a recorded hash */
  readonly compared: number;
  /** SHA-256 of all effects (the scheduler's output) that the replay produced */
  readonly hash: string;
}

/**
 * Feeds the recorded events of a journal section to a new scheduler, and checks the scheduler's
 * output against the recorded hashes. If `explain` names a cell, the scheduler also reports why it
 * rejected hosts for that cell.
 * @throws NbosError journal-invalid if the scheduler rejects a recorded event
 */
export function replayJournalPart(
  part: JournalPart,
  observer?: ReplayObserver,
  explain: { session: number; cell: number } | null = null,
): JournalReplayResult {
  const core = coreOf(part, { facts: observer !== undefined, explain });
  observer?.watch(core.state);
  const digest = createHash('sha256');
  const recorded = new Map(part.hashes.map(({ events, hash }) => [events, hash]));
  let isSame = recorded.get(0) === undefined || recorded.get(0) === digest.copy().digest('hex');
  let compared = 0;
  for (const [index, event] of part.events.entries()) {
    observer?.before(event.at);
    const effects = stepped(core, event, index);
    digest.update(effectsTextForHash(effects));
    const expected = recorded.get(index + 1);
    if (expected !== undefined) {
      compared = index + 1;
      isSame &&= expected === digest.copy().digest('hex');
    }
    observer?.after(event, effects);
  }
  return { core, isSame, compared, hash: digest.digest('hex') };
}

function stepped(
  core: SchedulerCore,
  event: SchedulerEvent,
  index: number,
): readonly SchedulerEffect[] {
  try {
    return core.step(event);
  } catch (error) {
    if (!(error instanceof NbosError)) throw error;
    throw new NbosError(
      'journal-invalid',
      `event ${index + 1} (${event.kind} at ${event.at}) is refused: ${error.message}`,
      'The journal was written by another version of the scheduler, or damaged.',
    );
  }
}
