import { resolveRecordedConfig } from '../../config/config.ts';
import type { Policy } from '../../policies/policy.ts';
import { SchedulerCore } from '../../scheduler.ts';
import {
  effectsTextForHash,
  type JournalLine,
  type JournalStart,
  matchesRecordedDecisions,
} from '../journal.ts';
import { historyOfJournalPart } from '../journal-history.ts';
import type { RecordedRunHistory } from '../recorded-run-history.ts';
import { NO_CONFIRMING_HASH_TEXT, REPLAY_DIVERGED_TEXT } from '../replay-check.ts';
import { sourceOfOlderRecord, writeOlderRecord } from './from-older-record.ts';
import { HistoryLineWriter } from './line-writer.ts';
import { timeOfLine } from './reader.ts';
import { HistoryRecorder } from './recorder.ts';

/** The first versions of the journal with kernels' facts and outcomes, and with history lines. */
const WITH_OUTCOMES = 3;
const WITH_HISTORY = 4;
/** A conversion pauses after this many lines, so that a gateway can serve others meanwhile. */
const LINES_PER_TURN = 200;

export function hasHistoryLines({ v }: Pick<JournalStart, 'v'>): boolean {
  return v >= WITH_HISTORY;
}

/** SHA-256, which core cannot compute itself. */
export interface Digest {
  update(text: string): unknown;
  copy(): { digest(encoding: 'hex'): string };
}

export interface OldJournalPart {
  readonly start: JournalStart;
  /** the lines after `start` */
  readonly lines: readonly JournalLine[];
  /** the policy that decided, or the reason why it is not at hand */
  readonly policy: Policy | string;
}

/**
 * Returns the lines of a part from before version 4, with history lines among them. If today's
 * scheduler repeats the part's decisions, they are what a gateway would have recorded. Otherwise
 * they have only what the part recorded, and their header says so. Yields now and then.
 */
export function* convertOldPart(
  part: OldJournalPart,
  digest: Digest,
): Generator<undefined, JournalLine[]> {
  const replayed = yield* linesFromReplay(part, digest);
  if (typeof replayed !== 'string') return replayed;
  const { start, lines } = part;
  const record = historyOfJournalPart(start, lines);
  return yield* linesFromRecord(record, replayed, lines, start.v >= WITH_OUTCOMES);
}

/** Runs a conversion without pauses. */
export function withoutPauses<T>(conversion: Generator<undefined, T>): T {
  for (;;) {
    const { done, value } = conversion.next();
    if (done) return value;
  }
}

/** Returns the reason instead, if the replay differs from the record or cannot be checked. */
function* linesFromReplay(
  { start, lines, policy }: OldJournalPart,
  digest: Digest,
): Generator<undefined, JournalLine[] | string> {
  if (typeof policy === 'string') return policy;
  const all: JournalLine[] = [];
  let unconfirmed = 0;
  try {
    const config = resolveRecordedConfig(start.config);
    const core =
      start.snapshot === undefined
        ? SchedulerCore.create(config, policy)
        : SchedulerCore.restore(start.snapshot, config, policy);
    const writer = new HistoryLineWriter((line) => all.push(line));
    const recorder = new HistoryRecorder(core.state, writer);
    all.splice(
      0,
      all.length,
      writer.header(core.state.now, recorder.source(start.v >= WITH_OUTCOMES)),
    );
    for (const [index, line] of lines.entries()) {
      if (index % LINES_PER_TURN === 0) yield;
      all.push(line);
      if (line.t === 'event') {
        const effects = core.step(line.event, line.more);
        if (start.hasDecisions && !matchesRecordedDecisions(line, effects))
          return REPLAY_DIVERGED_TEXT;
        digest.update(effectsTextForHash(effects));
        unconfirmed++;
        recorder.after(line.event, effects);
        recorder.flush();
      } else if (line.t === 'kernel') {
        recorder.noteKernel(line.session, line.facts);
        recorder.flush(Math.max(line.at, core.state.now));
      } else if (line.t === 'effects') {
        if (digest.copy().digest('hex') !== line.hash) return REPLAY_DIVERGED_TEXT;
        unconfirmed = 0;
      }
    }
  } catch {
    // Events and snapshots of another version of the scheduler can cause any kind of error.
    return REPLAY_DIVERGED_TEXT;
  }
  return start.hasDecisions || unconfirmed === 0 ? all : NO_CONFIRMING_HASH_TEXT;
}

/** Merges the history lines of `record` into `lines`, by their times. */
function* linesFromRecord(
  record: RecordedRunHistory,
  why: string,
  lines: readonly JournalLine[],
  hasKernelLines: boolean,
): Generator<undefined, JournalLine[]> {
  const all: JournalLine[] = [];
  let hasBegun = false;
  const writer = new HistoryLineWriter((line) => hasBegun && all.push(line));
  const begin = (): void => {
    if (hasBegun) return;
    hasBegun = true;
    all.push(writer.header(record.fromMs, sourceOfOlderRecord(record, why, hasKernelLines)));
  };
  let next = 0;
  let turns = 0;
  for (const at of writeOlderRecord(record, writer)) {
    if (turns++ % LINES_PER_TURN === 0) yield;
    if (at < record.fromMs) continue;
    begin();
    for (; next < lines.length && (timeOfLine(lines[next]!) ?? 0) <= at; next++)
      all.push(lines[next]!);
  }
  begin();
  return all.concat(lines.slice(next));
}
