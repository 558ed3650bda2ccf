// Prints a hash of the scheduler's effects for each of many random runs and each stored journal.
// To prove that a change decides nothing differently, compare its output before and after:
//
//   npm run --silent hashes -- [RUNS] > before.txt

import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { buildJournalEventLine } from '../../core/record/journal.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import {
  type JournalPart,
  journalPartPolicy,
  parseJournal,
  whyReplayDiverges,
} from '../../experiments/fidelity/read-journal.ts';
import { KINDS, type Watcher } from '../core/random-play.ts';
import { PROJECT_ROOT } from './skip.ts';

const DATA = join(PROJECT_ROOT, 'test/data');
const RUNS_PER_ROUND = KINDS.reduce((sum, [, , , share]) => sum + share, 0);

/** The hash of all effects that `play` shows to its watcher, or the error that it throws. */
function hashOf(play: (watch: Watcher) => void): string {
  const hash = createHash('sha256');
  const watch = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    // A reply holds the scheduler's whole record of the cell, whose layout is no decision.
    const { decided } = buildJournalEventLine(event, effects);
    const others = effects.filter(({ kind }) => kind !== 'reply');
    hash.update(JSON.stringify([event.at, decided, others]));
  };
  try {
    play(watch);
  } catch (error) {
    return `fails: ${(error as Error).message.split('\n')[0]}`;
  }
  return hash.digest('hex').slice(0, 12);
}

function replay(part: JournalPart, watch: Watcher): void {
  const { config, start, lines } = part;
  const core = start.snapshot
    ? SchedulerCore.restore(start.snapshot, config, journalPartPolicy(part))
    : SchedulerCore.create(config, journalPartPolicy(part));
  for (const line of lines) if (line.t === 'event') watch(line.event, core.step(line.event));
}

const rounds = Math.ceil(Number(process.argv[2] ?? 5_000) / RUNS_PER_ROUND);
for (const [kind, draw, play, share] of KINDS)
  for (let seed = 1; seed <= rounds * share; seed++)
    console.log(`${kind}\t${seed}\t${hashOf((watch) => play(draw(seed), watch))}`);

for (const name of readdirSync(DATA, { recursive: true, encoding: 'utf8' }).sort()) {
  const text = name.endsWith('.ndjson') ? readFileSync(join(DATA, name), 'utf8') : '';
  if (!text.startsWith('{"t":"start"')) continue;
  for (const part of await parseJournal(text, name)) {
    const verdict = whyReplayDiverges(part) === '' ? 'repeats' : 'opens from its record';
    console.log(`journal\t${name}\t${hashOf((watch) => replay(part, watch))}\t${verdict}`);
  }
}
