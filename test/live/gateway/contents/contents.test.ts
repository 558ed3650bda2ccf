import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  lstat,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  symlink,
  truncate,
  writeFile,
} from 'node:fs/promises';
import { get as httpGet, type IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { finished } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { UserFileAccess } from '../../../../live/gateway/contents/user-files.ts';
import { WorkspaceFileOperations } from '../../../../live/gateway/contents/workspace.ts';
import { type Served, served } from '../server/http-server.ts';

let http: Served;
test.before.each(async () => {
  http = await served({ limits: { contentsBytes: 100_000, folderEntries: 50, copyBytes: 1_000 } });
});
test.after.each(() => http.stop());

const at = (name: string): string => join(http.folder, name);
const TRASH = `.nbos-trash-${process.getuid!()}`;
/** The administrator's trash in the gateway's data directory, relative to the workspace. */
const OUTSIDE = `../keys/trash/workspace/${TRASH}`;
const get = (path: string) => http.ask(`/api/contents/${path}`);
const put = (path: string, json: unknown) =>
  http.ask(`/api/contents/${path}`, { method: 'PUT', json });

test('folders are listed without hidden files', async () => {
  await mkdir(at('sub'));
  await writeFile(at('b.txt'), 'text');
  await writeFile(at('a.ipynb'), '{"cells":[]}');
  await writeFile(at('.hidden'), 'x');
  const root = await (await http.ask('/api/contents')).json();
  assert.is(root.type, 'directory');
  assert.equal(
    root.content.map(({ name, type }: { name: string; type: string }) => [name, type]),
    [
      ['a.ipynb', 'notebook'],
      ['b.txt', 'file'],
      ['sub', 'directory'],
    ],
  );
  assert.is(root.content[0].content, null);
  assert.match(root.content[0].last_modified, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z$/);
  const bare = await (await get('?content=0')).json();
  assert.is(bare.content, null);
  assert.is((await get('sub/')).status, 200);
});

test('a folder with too many entries is refused, not shown in part', async () => {
  await mkdir(at('many'));
  for (let name = 0; name < 50; name++) await writeFile(at(`many/${name}`), '');
  assert.is((await (await get('many')).json()).content.length, 50);
  await writeFile(at('many/last'), '');
  const refused = await get('many');
  assert.is(refused.status, 413);
  assert.match((await refused.json()).message, /more than 50 entries.*folderEntries/);
  assert.is((await get('many/last')).status, 200);
});

test('files are read as notebook, text or base64', async () => {
  await writeFile(at('a.ipynb'), '{"cells":[],"nbformat":4}');
  await writeFile(at('x.bin'), Buffer.from([0xff, 0xfe]));
  const notebook = await (await get('a.ipynb')).json();
  assert.equal(notebook.content, { cells: [], nbformat: 4 });
  assert.is(notebook.format, 'json');
  const text = await (await get('a.ipynb?type=file')).json();
  assert.is(text.format, 'text');
  const binary = await (await get('x.bin')).json();
  assert.equal([binary.format, binary.content], ['base64', '//4=']);
  assert.is((await get('x.bin?format=text')).status, 400);
  assert.is((await get('x.bin?type=notebook')).status, 400);
  assert.is((await get('x.bin?type=directory')).status, 400);
  assert.is((await get('?type=file')).status, 400);
  assert.is((await get('x.bin?type=planet')).status, 400);
  assert.is((await get('none')).status, 404);
  await writeFile(at('large'), 'x'.repeat(200_000));
  assert.is((await get('large')).status, 413);
});

test('files are saved whole, notebooks as Jupyter writes them', async () => {
  const content = { nbformat: 4, cells: [], metadata: { b: 1, a: 2 } };
  const made = await put('n.ipynb', { type: 'notebook', format: 'json', content });
  assert.is(made.status, 201);
  assert.is(
    await readFile(at('n.ipynb'), 'utf8'),
    '{\n "cells": [],\n "metadata": {\n  "a": 2,\n  "b": 1\n },\n "nbformat": 4\n}\n',
  );
  const again = await put('n.ipynb', { type: 'notebook', format: 'json', content });
  assert.is(again.status, 200);
  assert.is((await put('d', { type: 'directory' })).status, 201);
  const text = { type: 'file', format: 'text', content: 'é' };
  assert.is((await put('d/e%20f.txt', text)).status, 201);
  assert.is(await readFile(at('d/e f.txt'), 'utf8'), 'é');
  await put('d/b', { type: 'file', format: 'base64', content: '//4=' });
  assert.equal(await readFile(at('d/b')), Buffer.from([0xff, 0xfe]));
  assert.is((await put('none/x', text)).status, 404);
  assert.is((await put('d', text)).status, 400);
  assert.is((await put('x', { type: 'file', content: 'a' })).status, 400);
  assert.is((await put('x', { type: 'file', format: 'text', content: 7 })).status, 400);
  assert.is((await put('x', { ...text, format: 'base64' })).status, 400);
  assert.is((await put('x', { ...text, content: 'x'.repeat(200_000) })).status, 413);
  assert.equal((await readdir(http.folder)).sort(), ['d', 'n.ipynb']);
});

test('new files get unused names; they are renamed, copied and deleted', async () => {
  const post = async (folder: string, json: unknown) =>
    (await (await http.ask(`/api/contents/${folder}`, { method: 'POST', json })).json()).path;
  assert.is(await post('', { type: 'notebook' }), 'Untitled.ipynb');
  assert.is(await post('', { type: 'notebook' }), 'Untitled1.ipynb');
  assert.is(await post('', { type: 'directory' }), 'Untitled Folder');
  assert.is(await post('Untitled%20Folder', { ext: '.py' }), 'Untitled Folder/untitled.py');
  const copied = await post('', { copy_from: 'Untitled.ipynb' });
  assert.is(copied, 'Untitled-Copy1.ipynb');
  const patch = async (from: string, path: string) =>
    (await http.ask(`/api/contents/${from}`, { method: 'PATCH', json: { path } })).status;
  assert.is(await patch('Untitled1.ipynb', 'b.ipynb'), 200);
  assert.is(await patch('b.ipynb', 'Untitled.ipynb'), 409);
  assert.is(await patch('b.ipynb', '../b.ipynb'), 404);
  const remove = async (path: string) =>
    (await http.ask(`/api/contents/${path}`, { method: 'DELETE' })).status;
  assert.is(await remove('b.ipynb'), 204);
  assert.is(await remove('b.ipynb'), 404);
  assert.is(await remove('Untitled%20Folder'), 204);
  assert.is(await remove(''), 400);
});

const ask = (method: string, path: string, json?: unknown) =>
  http.ask(`/api/contents/${path}`, { method, json });

test('an upload changes its file with the last chunk, and only if none is missing', async () => {
  const chunk = async (number: number, content: string, name = 'big') =>
    (await put(name, { type: 'file', format: 'text', content, chunk: number })).status;
  await writeFile(at('big'), 'old', { mode: 0o600 });
  assert.equal([await chunk(1, 'a'), await chunk(3, 'c'), await chunk(-1, 'd')], [200, 400, 400]);
  const large = 'x'.repeat(90_000);
  assert.equal([await chunk(1, large), await chunk(2, large)], [200, 200]);
  assert.is(await readFile(at('big'), 'utf8'), 'old');
  assert.equal([await chunk(-1, 'end'), await chunk(-1, 'end')], [200, 400]);
  const { hash, size } = await (await get('big?content=0&hash=1')).json();
  assert.equal(
    [hash, size],
    [createHash('sha256').update(`${large}${large}end`).digest('hex'), 180_003],
  );
  assert.is((await stat(at('big'))).mode & 0o777, 0o600);
  assert.is(await chunk(-1, 'whole', 'small'), 201);
  assert.equal((await readdir(http.folder)).sort(), ['big', 'small']);
});

test('a checkpoint goes where its file goes, and a folder may be called checkpoints', async () => {
  await mkdir(at('run/checkpoints'), { recursive: true });
  await writeFile(at('run/checkpoints/last'), 'first');
  assert.is((await (await get('run/checkpoints')).json()).content[0].name, 'last');
  assert.is((await ask('POST', 'run/checkpoints/last/checkpoints')).status, 201);
  await ask('PATCH', 'run/checkpoints/last', { path: 'a.txt' });
  await writeFile(at('a.txt'), 'second');
  assert.is((await ask('POST', 'a.txt/checkpoints/other')).status, 404);
  assert.is((await ask('POST', 'a.txt/checkpoints/checkpoint')).status, 204);
  assert.is(await readFile(at('a.txt'), 'utf8'), 'first');
  await ask('DELETE', 'a.txt');
  assert.equal(await readdir(at('.ipynb_checkpoints')), []);
});

test('folders are copied and deleted within limits, and no link in them is followed', async () => {
  await mkdir(at('a/b'), { recursive: true });
  await writeFile(join(http.folder, '..', 'secret'), 'secret');
  await symlink(join(http.folder, '..'), at('a/b/up'));
  await symlink(join(http.folder, '..'), at('a/b/.ipynb_checkpoints'));
  await writeFile(at('a/b/text'), 'text');
  assert.is((await ask('POST', 'a/b/text/checkpoints')).status, 404);
  assert.is((await (await ask('POST', 'a/b', { copy_from: 'a' })).json()).path, 'a/b/a');
  assert.equal((await readdir(at('a/b/a/b'))).sort(), ['.ipynb_checkpoints', 'text', 'up']);
  assert.ok((await lstat(at('a/b/a/b/up'))).isSymbolicLink());
  assert.is((await ask('DELETE', 'a/b')).status, 204);
  assert.equal(await readdir(at('a')), []);
  const trash = OUTSIDE;
  const deleted = (await readdir(at(trash))).find((name) => name.endsWith('-b'));
  assert.is(await readFile(at(`${trash}/${deleted}/text`), 'utf8'), 'text');
  // Where version 0.2.0 kept it.
  await rename(at(`${trash}/${deleted}`), at('a/.nbos-deleted-1-b'));
  await writeFile(at('a/other'), '');
  await ask('DELETE', 'a/other');
  assert.equal(await readdir(at('a')), []);
  assert.equal((await readdir(join(http.folder, '..'))).sort(), ['keys', 'secret', 'work']);
  await writeFile(at('a/large'), 'x'.repeat(2_000));
  assert.is((await ask('POST', '', { copy_from: 'a' })).status, 400);
  for (let name = 0; name < 50; name++) await writeFile(at(`a/${name}`), '');
  assert.is((await ask('DELETE', 'a')).status, 204);
  const large = (await readdir(at(trash))).find((name) => name.endsWith('-a'));
  assert.is((await readdir(at(`${trash}/${large}`))).length, 51);
});

test("a large directory is not deleted with the system's data in it, and expires in rounds", async () => {
  // The gateway expires its own workspace's trash in the background when it starts.
  const own = at('../other');
  const data = join(own, 'a/b/data');
  await mkdir(data, { recursive: true });
  for (let name = 0; name < 12; name++) await writeFile(join(own, `a/${name}`), '');
  const hiding = (hidden: string[]) =>
    new WorkspaceFileOperations(own, { hidden, isOfOthers: () => false });
  assert.is(
    await hiding([data])
      .remove('a', 5)
      .catch(({ status }) => status),
    403,
  );
  await rename(join(own, 'a'), join(own, '.nbos-deleted-1-a'));
  assert.is(await hiding([]).expireTrash(10), true);
  assert.is(await hiding([]).expireTrash(10), false);
  assert.equal(await readdir(own), []);
});

test('a timer removes deleted directories after a week', async () => {
  await http.stop();
  http = await served({ limits: { trashCheckMs: 20 } });
  const trash = at(OUTSIDE);
  const recent = `${Date.now() - 6 * 86_400_000}-recent`;
  await mkdir(join(trash, recent), { recursive: true });
  await mkdir(at('old/inner'), { recursive: true });
  await rename(at('old'), join(trash, `${Date.now() - 8 * 86_400_000}-old`));
  while ((await readdir(trash)).length > 1) await sleep(10);
  assert.equal(await readdir(trash), [recent]);
});

test('a directory goes to another trash where the first one cannot be used', async () => {
  const trash = TRASH;
  for (const name of ['a/b/c/d', 'a/b/e/f', 'a/g/h/i/j', 'x/y'])
    await mkdir(at(name), { recursive: true });
  await writeFile(at('../keys/trash'), 'no directory');
  await ask('DELETE', 'x');
  assert.equal(await readdir(http.folder), ['a']);
  assert.is((await restore((await trashed())[0].path)).status, 200);
  assert.equal(await readdir(at('x')), ['y']);
  await rm(at(`../${trash}`), { recursive: true });
  await writeFile(at(`../${trash}`), 'no directory');
  await writeFile(at(trash), 'no directory');
  await ask('DELETE', 'a/b/c');
  assert.match((await readdir(at(`a/${trash}`))).sort().join(), /^\.gitignore,\d+-c$/);
  await writeFile(at('a/password'), 'secret');
  await ask('DELETE', 'a/password');
  execFileSync('git', ['init', '-q'], { cwd: at('a') });
  assert.is(`${execFileSync('git', ['status', '--short'], { cwd: at('a') })}`, '');
  await rename(at(`a/${trash}`), at('a/moved'));
  await symlink('moved', at(`a/${trash}`));
  await ask('DELETE', 'a/g/h/i');
  assert.match((await readdir(at(`a/g/${trash}`))).sort().join(), /,\d+-i$/);
  await writeFile(at(`a/b/${trash}`), 'no directory');
  await ask('DELETE', 'a/b/e');
  assert.match((await readdir(at('a/b'))).sort()[0]!, /^\.nbos-deleted-\d+-e$/);
});

test('a file of any size is downloaded, as an attachment', async () => {
  const large = randomBytes(2_500_000);
  await writeFile(at("ann's é.html"), large);
  await writeFile(at('empty'), '');
  const answer = await http.ask("/files/ann's%20%C3%A9.html");
  assert.is(answer.headers.get('content-type'), 'application/octet-stream');
  assert.is(
    answer.headers.get('content-disposition'),
    "attachment; filename*=utf-8''ann%27s%20%C3%A9.html",
  );
  assert.ok(large.equals(Buffer.from(await answer.arrayBuffer())));
  assert.is(await (await http.ask('/files/empty')).text(), '');
  await mkdir(at('folder'));
  await writeFile(at('.hidden'), 'hidden');
  await writeFile(join(http.folder, '..', 'secret'), 'secret');
  await symlink(join(http.folder, '..', 'secret'), at('link'));
  const refused = { folder: 400, '.hidden': 404, link: 404, none: 404, '..%2Fsecret': 404 };
  for (const [name, status] of Object.entries(refused))
    assert.is((await http.ask(`/files/${name}`)).status, status, name);
});

test('a download breaks off when its file changes', async () => {
  await writeFile(at('sparse'), '');
  await truncate(at('sparse'), 2 ** 30);
  const { port } = http.server;
  const headers = { authorization: `token ${http.token}` };
  const request = httpGet({ host: '127.0.0.1', port, path: '/files/sparse', headers });
  const [answer] = (await once(request, 'response')) as [IncomingMessage];
  await truncate(at('sparse'), 2 ** 29);
  const ending = await finished(answer.resume()).catch(String);
  assert.match(ending ?? 'complete', 'aborted');
});

test('only the version of a notebook that its user has saved or trusted is trusted', async () => {
  const outputs = [
    { output_type: 'display_data', metadata: {}, data: { 'text/html': '<b>\n</b>' } },
  ];
  const cell = { cell_type: 'code', source: 'a\nb', metadata: { trusted: true }, outputs };
  const content = { nbformat: 4, metadata: {}, cells: [cell] };
  const opened = async () => (await (await get('n.ipynb?merge=0')).json()).content;
  await writeFile(at('n.ipynb'), JSON.stringify(content));
  assert.is((await opened()).cells[0].metadata.trusted, false, 'a file cannot vouch for itself');
  await put('n.ipynb', { content: await opened() });
  assert.is((await opened()).cells[0].metadata.trusted, false);
  await ask('POST', 'n.ipynb/trust');
  assert.equal(await opened(), content);
  await put('n.ipynb', { content: { ...content, nbformat_minor: 5 } });
  assert.is((await opened()).cells[0].metadata.trusted, true);
  const [{ source, metadata }] = JSON.parse(await readFile(at('n.ipynb'), 'utf8')).cells;
  assert.equal([source, metadata], [['a\n', 'b'], {}]);
});

test('nothing outside the workspace is reached', async () => {
  await writeFile(join(http.folder, '..', 'secret'), 'secret');
  await symlink(join(http.folder, '..', 'secret'), at('link'));
  await symlink(join(http.folder, '..'), at('up'));
  await symlink(join(http.folder, '..', 'new'), at('dangling'));
  await mkdir(at('inside'));
  await symlink(at('inside'), at('within'));
  const outside = [
    '..%2fsecret',
    '..%2f..%2fetc%2fpasswd',
    'inside%2f..%2f..%2fsecret',
    '%2e%2e%2fsecret',
    '%2Fetc%2Fpasswd',
    'link',
    'up',
    'up/secret',
    '.hidden',
    'a%00b',
    '..%5csecret',
  ];
  const file = { type: 'file', format: 'text', content: 'overwritten' };
  for (const path of outside) {
    assert.is((await get(path)).status, 404, path);
    if (path === '%2Fetc%2Fpasswd') continue;
    const refused = path === '.hidden' ? 400 : 404;
    assert.is((await put(path, file)).status, refused, path);
    assert.is((await ask('DELETE', path)).status, refused, path);
  }
  assert.is((await put('dangling', file)).status, 404);
  assert.is((await put('up/new', file)).status, 404);
  const copy = { method: 'POST', json: { copy_from: '../secret' } };
  assert.is((await http.ask('/api/contents', copy)).status, 404);
  assert.is(await readFile(join(http.folder, '..', 'secret'), 'utf8'), 'secret');
  assert.equal((await readdir(join(http.folder, '..'))).sort(), ['keys', 'secret', 'work']);
  assert.is((await put('within/x', file)).status, 201);
  const { content } = await (await http.ask('/api/contents')).json();
  assert.equal(
    content.map(({ name }: { name: string }) => name),
    ['inside', 'within'],
  );
});

test('paths that a browser would have straightened are refused as they come', async () => {
  const raw = (path: string): Promise<string> =>
    new Promise((resolve) => {
      let text = '';
      const socket = connect(http.server.port, '127.0.0.1', () =>
        socket.write(
          `GET ${path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n` +
            `Authorization: token ${http.token}\r\n\r\n`,
        ),
      );
      socket.on('data', (data) => (text += data));
      socket.on('close', () => resolve(text));
    });
  for (const path of ['/api/contents/../../secret', '/api/contents/%ff', '/%', '/api/contents/%'])
    assert.match(await raw(path), /^HTTP\/1\.1 40[04] /, path);
});

const trashed = async () => (await http.ask('/nbos/trash')).json();
const restore = (path: string) =>
  http.ask('/nbos/trash/restore', { method: 'POST', json: { path } });

test('deleted files go to the trash, and come back without replacing anything', async () => {
  const names = ['a', 'b', 'c'];
  for (const name of names) {
    await mkdir(at(name));
    await writeFile(at(`${name}/n.ipynb`), name);
  }
  await Promise.all(names.map((name) => ask('DELETE', `${name}/n.ipynb`)));
  await writeFile(at('b/n.ipynb'), 'newer');
  await ask('DELETE', 'c');
  for (const { path } of await trashed()) assert.is((await restore(path)).status, 200);
  const files = ['a/n.ipynb', 'b/n.ipynb', 'b/n-Restored1.ipynb', 'n.ipynb'];
  assert.equal(await Promise.all(files.map((each) => readFile(at(each), 'utf8'))), [
    'a',
    'newer',
    'b',
    'c',
  ]);
  assert.equal(await readdir(at(OUTSIDE)), ['.gitignore']);
  assert.is((await restore('a/n.ipynb')).status, 404);
});

test('a trash with more files than a folder may list is still emptied', async () => {
  for (let name = 0; name < 60; name++) {
    await writeFile(at(`${name}`), 'x');
    await ask('DELETE', `${name}`);
  }
  assert.is((await http.ask('/nbos/trash', { method: 'DELETE' })).status, 204);
  assert.equal(await readdir(at(OUTSIDE)), ['.gitignore']);
});

test('nothing of a deleted file stays in the workspace', async () => {
  await mkdir(at('data/old'), { recursive: true });
  for (const name of ['good.csv', 'broken.csv', 'old/a.csv'])
    await writeFile(at(`data/${name}`), '1');
  for (const name of ['broken.csv', 'old']) await ask('DELETE', `data/${name}`);
  assert.equal(await readdir(http.folder, { recursive: true }), ['data', 'data/good.csv']);
  assert.is((await trashed()).length, 2);
});

test('the trash of 0.8.0 is restored where it is, and after its move out of the workspace', async () => {
  // The server's own check of its trash must not move anything meanwhile.
  const folder = join(http.folder, '../old');
  const at = (name: string): string => join(folder, name);
  const settings = { folder, reached: folder, isShared: false, isContained: false, hidden: [] };
  const site = new UserFileAccess({ ...settings, data: at('..') }, () => false);
  const files = await site.of({ id: 'admin', admin: true });
  const trashed = () => files.listTrash(50);
  const now = Date.now();
  await mkdir(at('data'), { recursive: true });
  await mkdir(at(`${TRASH}/${now}-folder`), { recursive: true });
  await writeFile(at(`${TRASH}/${now}-folder/inner`), 'inner');
  await writeFile(at(`${TRASH}/${now - 1}-a.csv`), 'a');
  await writeFile(at(`${TRASH}/${now - 2}-without-record`), 'b');
  await writeFile(at(`data/.nbos-deleted-${now - 3}-c.csv`), 'c');
  await writeFile(at(`${TRASH}/${now + 1}-first`), 'first');
  const records: [number, string, string][] = [
    [now, 'data/folder', ''],
    [now - 1, 'data/a.csv', ''],
    [now - 3, 'data/c.csv', 'data'],
  ];
  for (const [time, from, holder] of records)
    await writeFile(at(`${TRASH}/.from-${time}`), JSON.stringify({ from, holder }));
  await files.restore((await trashed())[0]!.path, 50);
  const described = async () => (await trashed()).map(({ path: _, ...rest }) => rest);
  const before = await described();
  await files.expireTrash(50);
  assert.equal((await readdir(folder, { recursive: true })).sort(), ['data', 'first']);
  assert.equal(await described(), before);
  for (const { path } of await trashed()) await files.restore(path, 50);
  const names = ['first', 'data/folder/inner', 'data/a.csv', 'without-record', 'data/c.csv'];
  const texts = await Promise.all(names.map((name) => readFile(at(name), 'utf8')));
  assert.equal(texts, ['first', 'inner', 'a', 'b', 'c']);
});

test('a name that is not UTF-8 is copied, archived and deleted with its folder', async () => {
  const odd = (path: string) => Buffer.from(at(path), 'latin1');
  await mkdir(odd('zip/dür'), { recursive: true });
  await writeFile(odd('zip/dür/café'), 'x');
  assert.is((await ask('POST', '', { copy_from: 'zip' })).status, 201);
  assert.is(await readFile(odd('zip-Copy1/dür/café'), 'utf8'), 'x');
  assert.is(await readFile(join(await unpacked('zip'), 'dür/café'), 'utf8'), 'x');
  assert.is((await ask('DELETE', 'zip')).status, 204);
  assert.is((await http.ask('/nbos/trash', { method: 'DELETE' })).status, 204);
});

test('a byte order mark survives opening and saving', async () => {
  await writeFile(at('excel.csv'), '\ufeffa;b');
  await put('excel.csv', await (await get('excel.csv')).json());
  assert.is(await readFile(at('excel.csv'), 'utf8'), '\ufeffa;b');
});

async function unpacked(name: string): Promise<string> {
  const input = Buffer.from(await (await http.ask(`/nbos/archives/${name}`)).arrayBuffer());
  execFileSync('tar', ['-xzC', at('..')], { input });
  return at(`../${name}`);
}

test('a folder is downloaded as an archive, in which links stay links', async () => {
  const large = randomBytes(2_500_000);
  const long = 'ü'.repeat(100);
  await mkdir(at('run/empty'), { recursive: true });
  await mkdir(at('run/.nbos-trash-0'));
  await writeFile(at(`run/${long}`), large);
  await writeFile(at('run/.gitignore'), '');
  await symlink(at('../keys'), at('run/link'));
  const copy = await unpacked('run');
  assert.equal((await readdir(copy)).sort(), ['.gitignore', 'empty', 'link', long]);
  assert.ok(large.equals(await readFile(join(copy, long))));
  assert.ok((await lstat(join(copy, 'link'))).isSymbolicLink());
  assert.is((await http.ask('/nbos/archives/run/link')).status, 404);
  await (await http.ask('/nbos/archives/run')).body!.cancel();
  for (let name = 0; name < 49; name++) await writeFile(at(`run/empty/${name}`), '');
  assert.is((await http.ask('/nbos/archives/run')).status, 413);
});

test('an archive is read as the client takes it, and breaks off if a file shrinks', async () => {
  await mkdir(at('weights'));
  // Far more than the sockets' buffers hold.
  await writeFile(at('weights/a.pt'), randomBytes(64e6));
  const abandoned = (await http.ask('/nbos/archives/weights')).body!.getReader();
  await abandoned.read();
  await abandoned.cancel();
  const answer = await http.ask('/nbos/archives/weights');
  await writeFile(at('weights/a.pt'), 'short');
  assert.is(await answer.arrayBuffer().catch(() => 'broken off'), 'broken off');
  assert.is(await readFile(join(await unpacked('weights'), 'a.pt'), 'utf8'), 'short');
});

test('a range of a media file is served with its type', async () => {
  await writeFile(at('a.wav'), '0123456789');
  const part = (range: string, more = {}) =>
    http.ask('/files/a.wav', { headers: { range: `bytes=${range}`, ...more } });
  const parts = { '2-4': '234', '7-': '789', '-2': '89', '8-99': '89', '0-0,2-2': '0123456789' };
  for (const [range, text] of Object.entries(parts))
    assert.is(await (await part(range)).text(), text);
  const { status, headers } = await part('2-4');
  assert.equal(
    [status, headers.get('content-range'), headers.get('content-type')],
    [206, 'bytes 2-4/10', 'audio/wav'],
  );
  assert.is((await part('10-')).status, 416);
  assert.is((await part('2-4', { 'if-range': '"older"' })).status, 200);
});

test('only an unconfined view has hidden files, and follows its own links out', async () => {
  const disk = at('../disk');
  for (const path of [at('ann'), at('shared'), disk]) await mkdir(path);
  await writeFile(join(disk, 'result'), '0.93');
  await writeFile(at('ann/.env'), 'A=1');
  const links = {
    'ann/data': disk,
    'shared/data': disk,
    'ann/keys': at('../keys'),
    'ann/via': '../shared/data',
  };
  for (const [name, target] of Object.entries(links)) await symlink(target, at(name));
  const view = {
    folders: ['ann', 'shared'],
    hidden: [at('../keys')],
    isOfOthers: (top: string) => top !== 'ann',
  };
  const confined = new WorkspaceFileOperations(http.folder, view);
  const free = new WorkspaceFileOperations(http.folder, {
    ...view,
    isUnconfined: true,
    showsHidden: true,
  });
  const contained = new WorkspaceFileOperations(http.folder, { ...view, showsHidden: true });
  const read = (files: WorkspaceFileOperations, path: string) =>
    files.read(path, 1e6).then(String, ({ status }) => status);
  assert.equal(await confined.list('ann', 50), []);
  assert.equal(
    (await free.list('ann', 50)).map(({ name }) => name),
    ['.env', 'data'],
  );
  for (const path of ['ann/.env', 'ann/data/result']) {
    assert.is(await read(confined, path), 404);
    await free.write(path, Buffer.from('new'));
    assert.is(await read(free, path), 'new');
  }
  for (const path of [
    'shared/data/result',
    'ann/via/result',
    'ann/keys/tokens.json',
    'ann/data/..',
  ])
    assert.is(await read(free, path), 404, path);
  assert.is(await read(contained, 'ann/.env'), 'new');
  assert.is(await read(contained, 'ann/data/result'), 404);
  await free.remove('ann/data', 50);
  assert.equal(await readdir(disk), ['result']);
});

test.run();
