import { existsSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { ReplicatedBlobStore } from '../../../live/agent/blobs/blobs.ts';
import { spillInlineBlobs } from '../../../live/agent/kernel/state/state-update-blobs.ts';
import { ReplicaStateTable } from '../../../live/agent/replica/log-state-and-blobs.ts';
import { REPLICA_LIMITS } from '../../../live/agent/replica/options.ts';
import {
  type SaveSchedulerDependencies,
  StoreSaveScheduler,
} from '../../../live/agent/replica/store-save-scheduler.ts';
import type { StateUnit } from '../../../live/protocol/log/entries.ts';
import { beginCell, NO_CHANGE } from '../protocol/log/logged-cells.ts';

const HASH = 'a'.repeat(64);
const root = mkdtempSync(join(tmpdir(), 'nbos-collect-'));
const blobs = new ReplicatedBlobStore('h1', root, () => false, pino({ level: 'silent' }));
test.after(() => rmSync(root, { recursive: true }));

async function tableOf(kernel: string): Promise<[ReplicaStateTable, string]> {
  await blobs.prepare(kernel);
  return [new ReplicaStateTable({ ...REPLICA_LIMITS, kernel, blobs }), join(root, kernel, HASH)];
}

test('files of inline values outlast a slow load, and go with their variables', async () => {
  const [table, file] = await tableOf('inline');
  const skeleton = { hash: HASH, bytes: 600_000, mac: '', inline: 'A'.repeat(800_000) };
  const units: StateUnit[] = [
    { id: 'x', version: 1, kind: 'names', names: ['x'], skeleton, buffers: [] },
  ];
  beginCell(table.log)({ delta: { ...NO_CHANGE, units } });
  await spillInlineBlobs({ reset: false, units, dropped: [], count: 1 }, blobs.directory('inline'));
  utimesSync(file, 1, 1);
  await table.removeOldFiles([]);
  assert.ok(existsSync(file));
  beginCell(table.log)({ delta: { ...NO_CHANGE, dropped: ['x'] } });
  await table.removeOldFiles([]);
  assert.not(existsSync(file));
});

test('a blob that a process writes again gets a new grace period', async () => {
  const [table, file] = await tableOf('again');
  writeFileSync(file, 'x');
  utimesSync(file, 1, 1);
  await table.removeOldFiles([HASH]);
  writeFileSync(file, 'x');
  assert.is(await table.removeOldFiles([]), true);
  assert.ok(existsSync(file));
});

test('nothing is collected while the log has entries that are not applied', () => {
  let runs = 0;
  const group = { applied: 4, node: { last: 5 } };
  const table = { removeOldFiles: () => new Promise(() => runs++) };
  const parts = { group, table, changes: { files: () => [] }, now: () => 1 };
  const saving = new StoreSaveScheduler(parts as unknown as SaveSchedulerDependencies);
  saving.outdated();
  saving.tick();
  assert.is(runs, 0);
  group.applied = 5;
  saving.tick();
  assert.is(runs, 1);
});

test.run();
