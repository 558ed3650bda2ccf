import type { SchedulerEffect } from '../effects.ts';
import {
  effectsTextForHash,
  type JournalLine,
  type JournalStart,
  matchesRecordedDecisions,
} from './journal.ts';

export const REPLAY_DIVERGED_TEXT = "this version's scheduler does not reproduce the run";
export const NO_CONFIRMING_HASH_TEXT =
  'the journal ends without a hash that could confirm a repetition';

/** A hash check that is left to the caller, because core cannot compute SHA-256. */
export interface PendingHashCheck {
  readonly text: string;
  /**
   * the recorded SHA-256, in hex; `text` has this hash if the replay reproduced the original
   * effects
   */
  readonly hash: string;
}

/**
 * Replays a journal part through `step`, and compares the scheduler's effects with the record.
 * Every event must be confirmed by its recorded decisions or by a hash. Returns a string that says
 * why the replay cannot be trusted, or the last recorded hash for the caller to check, or undefined
 * if everything is confirmed.
 */
export function compareReplayWithJournal(
  start: JournalStart,
  lines: readonly JournalLine[],
  step: (line: Extract<JournalLine, { t: 'event' }>) => readonly SchedulerEffect[],
): string | PendingHashCheck | undefined {
  const texts: string[] = [];
  let last: { events: number; hash: string } | undefined;
  for (const line of lines) {
    if (line.t === 'effects') last = line;
    if (line.t !== 'event') continue;
    const effects = step(line);
    if (start.hasDecisions && !matchesRecordedDecisions(line, effects)) return REPLAY_DIVERGED_TEXT;
    texts.push(effectsTextForHash(effects));
  }
  if (!start.hasDecisions && (last?.events ?? 0) < texts.length) return NO_CONFIRMING_HASH_TEXT;
  return last && { text: texts.slice(0, last.events).join(''), hash: last.hash };
}
