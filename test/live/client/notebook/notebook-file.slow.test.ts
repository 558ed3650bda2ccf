import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { LocalNotebook } from '../../../../live/client/notebook/notebook-file.ts';
import { newCodeCell } from '../../../../live/client/notebook/notebook-json-editor.ts';
import { scratchFolder } from '../../../traces/scratch.ts';
import { cell, notebook } from '../../protocol/notebook/notebooks.ts';

const top = scratchFolder();
process.env['JUPYTER_DATA_DIR'] = top;
const MODULE = new URL('../../../../live/client/notebook/notebook-file.js', import.meta.url).href;
/** Inserts cells at the top, and kills itself after a given number of writes to any file. */
const WRITER = `
import { open } from 'node:fs/promises';
import { LocalNotebook } from '${MODULE}';
const [path, name, cells, writes] = process.argv.slice(1);
const handle = await open(path);
const files = Object.getPrototypeOf(handle);
await handle.close();
let left = Number(writes);
for (const method of ['write', 'writeFile', 'truncate', 'sync']) {
  const plain = files[method];
  files[method] = function (...words) {
    if (left-- === 0) process.kill(process.pid, 'SIGKILL');
    return plain.apply(this, words);
  };
}
for (let at = 0; at < cells; at++)
  await new LocalNotebook(path, { send: async () => '' }, () => {}).change((notebook) =>
    notebook.insert(0, { cell_type: 'raw', id: name + at, metadata: {}, source: '' }));`;

/** Resolves with whether the writer was killed. */
async function runWriter(path: string, name: string, cells: number, writes = -1) {
  const words = ['--input-type=module', '-e', WRITER, path, name, `${cells}`, `${writes}`];
  const [status, signal] = await once(spawn(process.execPath, words, { stdio: 'inherit' }), 'exit');
  assert.ok(status === 0 || signal === 'SIGKILL');
  return signal !== null;
}

const open = (path: string) =>
  new LocalNotebook(path, { send: async () => '' }, assert.unreachable);
const idsIn = (path: string): string[] =>
  JSON.parse(readFileSync(path, 'utf8')).cells.map(({ id }: { id: string }) => id);
const appendLast = (path: string) =>
  open(path).change((text) => text.insert(text.cells.length, newCodeCell('last', '', 1, [])));

test('processes that change one notebook at once lose no cell', async () => {
  const path = join(scratchFolder(), 'a.ipynb');
  writeFileSync(path, JSON.stringify(notebook([])));
  await Promise.all(['a', 'b', 'c'].map((name) => runWriter(path, name, 30)));
  assert.is(new Set(idsIn(path)).size, 90);
});

test('after a kill at any write, the next change finds the old or the new notebook', async () => {
  const outcomes = new Set<string>();
  for (let writes = 0, isKilled = true; isKilled; writes++) {
    const folder = mkdtempSync(join(top, 'case-'));
    const path = join(folder, 'a.ipynb');
    writeFileSync(path, JSON.stringify(notebook([cell('old', 'x'.repeat(1_000))])));
    const { ino } = statSync(path);
    isKilled = await runWriter(path, 'new', 1, writes);
    const read = (await open(path).read()).cells.map(({ id }) => id);
    await appendLast(path);
    assert.equal([idsIn(path), readdirSync(folder)], [[...read, 'last'], ['a.ipynb']]);
    assert.is(statSync(path).ino, ino);
    outcomes.add(read.join());
  }
  assert.equal([...outcomes], ['old', 'new0,old']);
});

test("a notebook that Jupyter's crash has cut off is changed from its backup", async () => {
  const folder = mkdtempSync(join(top, 'case-'));
  const path = join(folder, 'a.ipynb');
  writeFileSync(join(folder, '.~a.ipynb'), JSON.stringify(notebook([cell('old')])));
  writeFileSync(path, '{"cells": [');
  await appendLast(path);
  assert.equal([idsIn(path), readdirSync(folder)], [['old', 'last'], ['a.ipynb']]);
});

test.run();
