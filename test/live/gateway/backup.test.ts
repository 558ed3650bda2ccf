import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { createBackup, writeBackup } from '../../../live/gateway/backup.ts';
import { PreferenceFiles } from '../../../live/gateway/server/lab/preferences.ts';
import { refuses, works } from '../../cli/live/run-here.ts';

const test = suite<{ folder: string }>('backup');

test.before.each((context) => {
  context.folder = mkdtempSync(join(tmpdir(), 'nbos-backup-'));
});
test.after.each(({ folder }) => rmSync(folder, { recursive: true, force: true }));

const preferencesIn = (data: string) => new PreferenceFiles(join(data, 'gateway', 'lab'));

/** A backup of a data directory that holds a little of everything. */
async function backupIn(folder: string): Promise<{ file: string; data: string }> {
  const data = join(folder, 'data');
  mkdirSync(join(data, 'keys', 'allowed'), { recursive: true });
  mkdirSync(join(data, 'gateway', 'journal'), { recursive: true });
  writeFileSync(join(data, 'cluster.json'), '{"v":1}');
  writeFileSync(join(data, 'keys', 'allowed', 'h1'), 'a key');
  writeFileSync(join(data, 'gateway', 'removed-kernels'), 'an id\n');
  writeFileSync(join(data, 'gateway', 'journal', '1.ndjson'), 'lines');
  await preferencesIn(data).change('ann', ({ settings }) => settings.set('theme', 'dark'));
  const file = join(folder, 'backup');
  await writeBackup(file, await createBackup(data, { hosts: ['h1'], store: 'none' }));
  return { file, data };
}

const restore = (file: string, data: string): string[] => ['restore', file, '--data', data];

test('a backup is private and comes back as it was, without what can be made again', async ({
  folder,
}) => {
  const { file } = await backupIn(folder);
  assert.is(statSync(file).mode & 0o777, 0o600);
  const next = join(folder, 'next');
  const said = await works(restore(file, next), process.env);
  assert.match(said, /on the hosts h1/);
  assert.is(readFileSync(join(next, 'keys', 'allowed', 'h1'), 'utf8'), 'a key');
  assert.is(statSync(join(next, 'keys', 'allowed', 'h1')).mode & 0o777, 0o600);
  assert.is(readFileSync(join(next, 'gateway', 'removed-kernels'), 'utf8'), 'an id\n');
  assert.equal(readdirSync(join(next, 'gateway')), ['lab', 'removed-kernels']);
  assert.is((await preferencesIn(next).read('ann')).settings.get('theme'), 'dark');
});

test('a truncated, altered or newer backup is refused, and nothing is made', async ({ folder }) => {
  const { file } = await backupIn(folder);
  const text = readFileSync(file, 'utf8');
  const next = join(folder, 'next');
  const cases: [string, RegExp][] = [
    [text.slice(0, -40), /^file-corrupt: .* has \d+ of \d+ bytes/],
    [text.replace('a key', 'b key'), /^file-corrupt: .* has changed since it was written/],
    [text.replace('"v":1', '"v":2'), /^format-version: .* has format version 2/],
    [text.slice(0, 20), /^file-corrupt: .* is no backup/],
    ['', /^file-corrupt: .* is no backup/],
  ];
  for (const [content, expected] of cases) {
    writeFileSync(file, content);
    await refuses(restore(file, next), process.env, expected);
  }
  assert.not.ok(readdirSync(folder).includes('next'));
});

test('a backup whose names climb out of the folder is refused', async ({ folder }) => {
  const file = join(folder, 'forged');
  const files = { 'keys/../../outside': 'x' };
  await writeBackup(file, { createdAt: '', state: { hosts: [], store: '' }, files });
  await refuses(restore(file, join(folder, 'next')), process.env, /^file-corrupt: /);
  assert.equal(readdirSync(folder), ['forged']);
});

test('a folder that holds something is left alone, or moved aside when told so', async ({
  folder,
}) => {
  const { file, data } = await backupIn(folder);
  writeFileSync(join(data, 'keys', 'allowed', 'h1'), 'another');
  writeFileSync(join(data, 'keys', 'allowed', 'h2'), 'not in the backup');
  await refuses(restore(file, data), process.env, /^file-exists: .* is not empty/);
  assert.is(readFileSync(join(data, 'keys', 'allowed', 'h1'), 'utf8'), 'another');
  await works([...restore(file, data), '--replace'], process.env);
  assert.equal(readdirSync(join(data, 'keys', 'allowed')), ['h1']);
  assert.is(readFileSync(join(data, 'keys', 'allowed', 'h1'), 'utf8'), 'a key');
  const aside = readdirSync(data).find((name) => name.startsWith('before-restore-'))!;
  assert.is(readFileSync(join(data, aside, 'keys', 'allowed', 'h1'), 'utf8'), 'another');
});

test.run();
