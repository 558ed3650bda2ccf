import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { assertCountsHold } from './counts.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbos-counts-'));
test.after(() => rmSync(folder, { recursive: true }));

function check(name: string, counts: Record<string, number>, reason = ''): void {
  assertCountsHold(name, counts, { folder, reason });
}

test('assertCountsHold accepts a count that falls, or rises by up to 10 %', () => {
  check('rise', { syncs: 10, wakeups: 0 }, 'first');
  check('rise', { syncs: 11, wakeups: 0 });
  check('rise', { syncs: 1, wakeups: 0 });
  assert.throws(() => check('rise', { syncs: 11.1, wakeups: 0 }), /syncs: rose from 10 to 11.1/);
  assert.throws(() => check('rise', { syncs: 10, wakeups: 1 }), /wakeups: rose from 0 to 1/);
});

test('assertCountsHold fails on new, missing and invalid counts', () => {
  check('keys', { syncs: 1 }, 'first');
  assert.throws(() => check('keys', { syncs: 1, bytes: 2 }), /bytes: is 2, and has no committed/);
  assert.throws(() => check('keys', {}), /syncs: is committed, but was not measured/);
  assert.throws(() => check('keys', { syncs: Number.NaN }, 'second'), /syncs is NaN/);
});

test('recording changes only the counts that moved by more than a tenth', () => {
  check('record', { up: 10, down: 10, same: 10, gone: 10 }, 'first');
  check('record', { up: 20, down: 5, same: 10.5 }, 'second');
  assert.equal(JSON.parse(readFileSync(join(folder, 'record.json'), 'utf8')), {
    up: { value: 20, reason: 'second' },
    down: { value: 5, reason: 'second' },
    same: { value: 10, reason: 'first' },
  });
});

test.run();
