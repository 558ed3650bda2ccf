import { createHash } from 'node:crypto';
import { open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { ContentsCell, ContentsNotebook } from '../../../../live/protocol/notebook/model.ts';
import { lockFile } from '../../../../util/files/file-lock.ts';
import { cell, notebook } from '../../protocol/notebook/notebooks.ts';
import { type Served, served } from '../server/http-server.ts';

const MAX_BYTES = 2_000_000;
const PATH = 'n.ipynb';

let http: Served;
test.before.each(async () => {
  http = await served({ limits: { contentsBytes: MAX_BYTES } });
});
test.after.each(() => http.stop());

const at = (name = PATH): string => join(http.folder, name);
const ask = (method: string, path: string, json?: unknown) =>
  http.ask(`/api/contents/${path}`, { method, json });
const read = async (path = PATH): Promise<ContentsNotebook> =>
  (await (await ask('GET', path)).json()).content;
const save = (content: unknown, path = PATH, more = {}) =>
  ask('PUT', path, { type: 'notebook', content, ...more });
const stored = async (path = PATH): Promise<ContentsNotebook> =>
  JSON.parse(await readFile(at(path), 'utf8'));
const sources = async (path = PATH): Promise<string> =>
  (await stored(path)).cells.map(({ source }) => [source].flat().join('')).join(' ');
const write = (...cells: ContentsCell[]) => writeFile(at(), JSON.stringify(notebook(cells)));
const append = async (added: ContentsCell) => write(...(await stored()).cells, added);
const hashOfFile = async (): Promise<string> =>
  createHash('sha256')
    .update(await readFile(at()))
    .digest('hex');

test('saves of a tab that never reloads keep what others have added, edited and deleted', async () => {
  await write(cell('a'), cell('b'), cell('c'));
  const tab = await read();
  await write(cell('a', 'a2'), cell('c'), cell('agent'));
  tab.cells.push(cell('mine'));
  assert.is((await save(tab)).status, 200);
  assert.is(await sources(), 'a2 c mine agent');
  tab.cells[3]!.source = 'mine2';
  tab.cells.splice(2, 1);
  await save(tab);
  assert.is(await sources(), 'a2 mine2 agent');
  assert.equal((await stored()).metadata, {}, "the reader's id is not stored");
});

test('the answer says if the file differs from what was sent, and how to replace it', async () => {
  await write(cell('task'), cell('solution'));
  const [kept, stripped] = [await read(), await read()];
  stripped.cells.pop();
  assert.is((await (await save(stripped)).json()).nbos_merged, undefined);
  assert.match((await (await save(kept)).json()).nbos_merged, 'remove metadata.nbos_reader');
  assert.is(await sources(), 'task');
  delete kept.metadata['nbos_reader'];
  assert.is((await (await save(kept)).json()).nbos_merged, undefined);
  assert.is(await sources(), 'task solution');
});

test('two tabs of one user each merge from their own reading', async () => {
  await write(cell('a'));
  const early = await read();
  await append(cell('b'));
  await append(cell('c'));
  const late = await read();
  late.cells.splice(1, 1);
  await Promise.all([save(late), save({ ...early, cells: [...early.cells, cell('d')] })]);
  assert.is(await sources(), 'a d c');
});

test('a save merges after a restart of the gateway, and after a rename', async () => {
  const readersFolder = join(http.folder, '.readers');
  const first = await served({ readersFolder });
  await writeFile(join(first.folder, PATH), JSON.stringify(notebook([cell('a'), cell('b')])));
  const tab = (await (await first.ask(`/api/contents/${PATH}`)).json()).content;
  await first.stop();
  const second = await served({ readersFolder });
  await writeFile(join(second.folder, PATH), JSON.stringify(notebook([cell('a'), cell('c')])));
  const json = { type: 'notebook', content: tab };
  await second.ask(`/api/contents/${PATH}`, { method: 'PUT', json });
  await second.ask(`/api/contents/${PATH}`, { method: 'PATCH', json: { path: 'm.ipynb' } });
  await second.ask('/api/contents/m.ipynb', { method: 'PUT', json });
  const { cells } = JSON.parse(await readFile(join(second.folder, 'm.ipynb'), 'utf8'));
  await second.stop();
  assert.equal(
    cells.map(({ id }: ContentsCell) => id),
    ['a', 'c'],
  );
});

test('a save whose reading is forgotten loses no cell', async () => {
  await write(cell('a'));
  const tab = await read();
  await rm(join(http.folder, '../readers'), { recursive: true });
  await append(cell('agent'));
  await save({ ...tab, cells: [...tab.cells, cell('mine')] });
  assert.is(await sources(), 'a mine agent');
});

test('content from another notebook, or from none, replaces the file', async () => {
  await write(cell('a'));
  await save(notebook([cell('b')]), 'other.ipynb');
  const tab = await read('other.ipynb');
  await save(tab);
  assert.is(await sources(), 'b');
  await append(cell('agent'));
  await save(tab);
  assert.is(await sources(), 'b agent', 'after "Save as", a tab merges with its new file');
  await save(notebook([cell('c')]));
  assert.is(await sources(), 'c');
});

test('a save keeps a cell that was written by hand, and repairs a file that is no JSON', async () => {
  await write(cell('a'));
  const tab = await read();
  await append({ cell_type: 'markdown', source: 'title' } as ContentsCell);
  await save(tab);
  assert.is(await sources(), 'a title');
  await writeFile(at(), '{"cells": [');
  await save(tab);
  assert.is(await sources(), 'a');
});

test('a save with `replaces` fails if the file has changed', async () => {
  await write(cell('a'));
  const replaces = await hashOfFile();
  assert.is((await save(notebook([]), PATH, { replaces: '' })).status, 412);
  const saved = await (await save(notebook([cell('b')]), PATH, { replaces })).json();
  assert.is(saved.hash, await hashOfFile());
  assert.is((await save(notebook([]), PATH, { replaces })).status, 412);
  assert.is(await sources(), 'b');
});

test("a save waits for the file's lock, and merges what its holder has written", async () => {
  await write(cell('a'));
  const tab = await read();
  const file = await open(at(), 'r+');
  await lockFile(file, PATH, 'write');
  const saving = save({ ...tab, cells: [...tab.cells, cell('mine')] });
  // The gateway handles files in order, so the save has reached the lock after these.
  for (const name of ['x', 'y', 'z']) await save(notebook([]), `${name}.ipynb`);
  assert.is(await sources(), 'a');
  await append(cell('agent'));
  await file.close();
  await saving;
  assert.is(await sources(), 'a mine agent');
});

test('a notebook whose writer was killed is read, copied and merged from its backup', async () => {
  await write(cell('a'));
  const tab = await read();
  await writeFile(at(`.~${PATH}`), JSON.stringify(notebook([cell('a'), cell('b')])));
  await writeFile(at(), '\0"cells": []}');
  assert.is((await read()).cells.length, 2);
  const copy = await (await ask('POST', '', { copy_from: PATH })).json();
  assert.is(await sources(copy.path), 'a b');
  await save(tab);
  assert.is(await sources(), 'a b');
  assert.not((await readdir(http.folder)).some((name) => name.startsWith('.')));
});

const shows = (id: string, data: object): ContentsCell => ({
  ...cell(id),
  outputs: [{ output_type: 'display_data', metadata: {}, data }],
});

test("merged outputs are trusted only if the file's version was", async () => {
  const isTrusted = async () => (await read()).cells[0]!.metadata['trusted'];
  const passTrust = async (from: string) =>
    http.ask('/nbos/trust', { method: 'POST', json: { from, to: await hashOfFile() } });
  await save(notebook([cell('a')]));
  const tab = await read();
  const trusted = await hashOfFile();
  await append(shows('b', { 'text/html': '<script></script>' }));
  await passTrust(trusted);
  await save(tab);
  assert.is(await isTrusted(), true);
  await append(shows('c', { 'text/html': '<script></script>' }));
  await passTrust('0'.repeat(64));
  await save(tab);
  assert.equal([await sources(), await isTrusted()], ['a b c', false]);
});

test('a notebook that indentation would make too large is saved without it, and opens', async () => {
  const numbers = { 'application/json': Array(400_000).fill(1.5) };
  for (const data of [numbers, { 'text/plain': '\n'.repeat(400_000) }]) {
    await rm(at(), { force: true });
    assert.is((await save(notebook([shows('a', data)]))).status, 201);
    assert.equal((await read()).cells[0]!.outputs, shows('a', data).outputs);
  }
});

test('a save that could not be opened again is refused, and leaves the file', async () => {
  await write(cell('a'));
  const tab = await read();
  const large = (id: string): ContentsCell =>
    shows(id, { 'image/png': 'A'.repeat(0.6 * MAX_BYTES) });
  await append(large('b'));
  const start = '{"type":"notebook","content":{"nbformat":4,"cells":[],"metadata":{"a":';
  const bodies = [
    `${start}${'['.repeat(3000)}0${']'.repeat(3000)}}}}`,
    `${start}[${'1e20,'.repeat(300_000)}0]}}}`,
    JSON.stringify({ content: { ...tab, cells: [large('c')] } }),
  ];
  for (const body of bodies)
    assert.is((await http.ask(`/api/contents/${PATH}`, { method: 'PUT', body })).status, 413);
  assert.is(await sources(), 'a b');
});

test.run();
