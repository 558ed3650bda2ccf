import { mkdirSync, mkdtempSync, renameSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NotebookRenameTracker } from '../../../../live/client/relay/notebook-renames.ts';

let top: string;
let startedAt: number;
const at = (name: string) => join(top, 'work', `${name}.ipynb`);
const located = async (name: string) =>
  (await NotebookRenameTracker.find(at(name), startedAt)).locate();

/** Renames a notebook that was saved long ago. */
function rename(from: string, to: string): void {
  utimesSync(at(from), 1, 1);
  renameSync(at(from), at(to));
}

test.before.each(() => {
  top = mkdtempSync(join(tmpdir(), 'nbos-renames-'));
  mkdirSync(join(top, 'work'));
  startedAt = Date.now();
  for (const name of ['Untitled', 'other']) writeFileSync(at(name), '{}');
});
test.after.each(() => rmSync(top, { recursive: true }));

test('a notebook that was renamed before the relay looked is found beside a saved one', async () => {
  rename('Untitled', 'train');
  assert.is(await located('Untitled'), at('train'));
});

test('a rename while the kernel starts is reported, even if the old name is used again', async () => {
  const notebook = await NotebookRenameTracker.find(at('Untitled'), startedAt);
  rename('Untitled', 'train');
  writeFileSync(at('Untitled'), '{}');
  const reported = new Promise((resolve) => void notebook.follow(async (path) => resolve(path)));
  assert.is(await reported, at('train'));
});

test('a notebook keeps its old path when two renames make the new name ambiguous', async () => {
  rename('Untitled', 'train');
  rename('other', 'test');
  assert.is(await located('Untitled'), at('Untitled'));
});

test('a rename long before the kernel started is not taken for this notebook', async () => {
  rename('other', 'test');
  startedAt = Date.now() + 60_000;
  assert.is(await located('gone'), at('gone'));
});

test.run();
