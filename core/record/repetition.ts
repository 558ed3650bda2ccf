import type { Effect } from '../effects.ts';
import { decidesAs, hashedText, type JournalLine, type JournalStart } from './journal.ts';

export const DECIDES_OTHERWISE = "this version's scheduler does not reproduce the run";

/** A hash check that is left to the caller, because core cannot compute SHA-256. */
export interface Hashed {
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
export function compareRepetition(
  start: JournalStart,
  lines: readonly JournalLine[],
  step: (line: Extract<JournalLine, { t: 'event' }>) => readonly Effect[],
): string | Hashed | undefined {
  const texts: string[] = [];
  let last: { events: number; hash: string } | undefined;
  for (const line of lines) {
    if (line.t === 'effects') last = line;
    if (line.t !== 'event') continue;
    const effects = step(line);
    if (start.hasDecisions && !decidesAs(line, effects)) return DECIDES_OTHERWISE;
    texts.push(hashedText(effects));
  }
  if (!start.hasDecisions && (last?.events ?? 0) < texts.length)
    return 'the journal ends without a hash that could confirm a repetition';
  return last && { text: texts.slice(0, last.events).join(''), hash: last.hash };
}
