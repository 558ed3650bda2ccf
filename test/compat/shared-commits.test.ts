import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { resolveConfig } from '../../core/config/config.ts';
import { notebookos } from '../../core/policies/notebookos.ts';
import { decidesAs, type JournalLine, type JournalStart } from '../../core/record/journal.ts';
import { Core } from '../../core/scheduler.ts';
import { parseEntry } from '../../live/log/entry-codec.ts';
import { KernelLog } from '../../live/log/kernel-log.ts';
import { PROJECT_ROOT } from '../skip.ts';

/**
 * A gateway of 0.3.0 with fake agents wrote these files during a Run All of three cells. The second
 * cell started in the commit that ended the first, ahead of another notebook's waiting cell.
 */
function linesOf(name: string): string[] {
  const path = join(PROJECT_ROOT, 'test', 'data', 'shared-commits', name);
  return readFileSync(path, 'utf8').trim().split('\n');
}

test('a journal of 0.3.0 with a shared commit replays with the same decisions', () => {
  const lines = linesOf('journal.ndjson').map((line) => JSON.parse(line) as JournalLine);
  const core = Core.create(resolveConfig((lines[0] as JournalStart).config), notebookos);
  const events = lines.filter((line) => line.t === 'event');
  assert.ok(events.some(({ event }) => 'successor' in event));
  for (const line of events) {
    assert.ok(decidesAs(line, core.step(line.event)), JSON.stringify(line));
    core.check();
  }
});

test('a Raft log of 0.3.0 with a shared commit starts and ends each cell once', () => {
  const log = new KernelLog();
  const applied = linesOf('log.ndjson')
    .map((line) => parseEntry(line))
    .filter((entry, at) => log.apply(at + 1, entry).changed);
  const runs = applied.map(({ type }) => type).filter((type) => type === 'start' || type === 'end');
  assert.is(runs.join(' '), 'start end start end start end');
  assert.equal([log.count, log.open.size], [3, 0]);
});

test.run();
