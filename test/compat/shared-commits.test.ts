import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { journalPartHistory, parseJournal } from '../../experiments/fidelity/read-journal.ts';
import { parseEntry } from '../../live/protocol/log/entry-codec.ts';
import { KernelLogStateMachine } from '../../live/protocol/log/kernel-log.ts';
import { PROJECT_ROOT } from '../support/skip.ts';

/**
 * A gateway of 0.3.0 with fake agents wrote these files during a Run All of three cells. The second
 * cell started in the commit that ended the first, ahead of another notebook's waiting cell.
 */
function linesOf(name: string): string[] {
  const path = join(PROJECT_ROOT, 'test', 'data', 'shared-commits', name);
  return readFileSync(path, 'utf8').trim().split('\n');
}

test('historyOf reads every cell of a journal of 0.3.0 with a shared commit', async () => {
  const [part] = await parseJournal(linesOf('journal.ndjson').join('\n'), 'the journal');
  assert.ok(part!.events.some((event) => 'successor' in event));
  const submitted = part!.events.filter(({ kind }) => kind === 'cell-submitted');
  assert.equal(
    journalPartHistory(part!).cells.map(({ status }) => status),
    submitted.map(() => 'completed'),
  );
});

test('a Raft log of 0.3.0 with a shared commit starts and ends each cell once', () => {
  const log = new KernelLogStateMachine();
  const applied = linesOf('log.ndjson')
    .map((line) => parseEntry(line))
    .filter((entry, at) => log.apply(at + 1, entry).changed);
  const runs = applied.map(({ type }) => type).filter((type) => type === 'start' || type === 'end');
  assert.is(runs.join(' '), 'start end start end start end');
  assert.equal([log.count, log.open.size], [3, 0]);
});

test.run();
