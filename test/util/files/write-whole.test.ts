import { mkdtemp, readdir, readFile, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { createFileIfAbsent, writeFileAtomically } from '../../../util/files/atomic-write.ts';

let folder: string;
test.before.each(async () => {
  folder = await mkdtemp(join(tmpdir(), 'nbos-whole-'));
});
test.after.each(() => rm(folder, { recursive: true }));

test('concurrent writeFileAtomically calls leave one complete file and no temporary files', async () => {
  const file = join(folder, 'f');
  const texts = Array.from({ length: 20 }, (_, at) => `${at}`.repeat(10_000));
  await Promise.all(texts.map((text) => writeFileAtomically(file, text)));
  assert.ok(texts.includes(await readFile(file, 'utf8')));
  assert.equal(await readdir(folder), ['f']);
  assert.is((await stat(file)).mode & 0o777, 0o600);
});

test('a write that fails leaves the old file, and no part of the new one', async () => {
  await writeFileAtomically(join(folder, 'g'), 'old', { mode: 0o644 });
  const broken = { toString: () => 'new' } as unknown as string;
  assert.is(await writeFileAtomically(join(folder, 'g'), broken).catch(() => 'failed'), 'failed');
  assert.is(await readFile(join(folder, 'g'), 'utf8'), 'old');
  assert.equal(await readdir(folder), ['g']);
});

test('the first of several writers wins', async () => {
  const file = join(folder, 'f');
  const won = await Promise.all(['a', 'b', 'c'].map((text) => createFileIfAbsent(file, text)));
  assert.is(won.filter((isFirst) => isFirst).length, 1);
  assert.is(await readFile(file, 'utf8'), 'abc'[won.indexOf(true)]);
  assert.equal(await readdir(folder), ['f']);
});

test.run();
