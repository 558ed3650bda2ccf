import { execFileSync } from 'node:child_process';
import { link, mkdir, readdir, readFile, symlink, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { assertSafePathSupport } from '../../../live/gateway/contents/user-files.ts';
import { HIDDEN, type Served, served } from '../../live/gateway/server/http-server.ts';

/** Ann tries to reach files that are not hers, by the address and by what her kernel can make. */
const test = suite('files of others');
const FILE = { type: 'file', format: 'text', content: 'overwritten' };
let http: Served;
let ann: Asking;
let bob: Asking;

type Asking = (method: string, path: string, json?: unknown) => ReturnType<Served['ask']>;

const at = (...names: string[]): string => join(http.folder, ...names);

async function userOf(name: string): Promise<Asking> {
  const { token } = await http.users.add(name, false);
  const headers = { authorization: `token ${token}` };
  return (method, path, json) =>
    http.ask(`/api/contents${path}`, { method, headers, ...(json ? { json } : {}) });
}

async function namesIn(asking: Asking, path: string): Promise<string[]> {
  const { content } = await (await asking('GET', path)).json();
  return content.map(({ name }: { name: string }) => name);
}

async function start(isShared = false): Promise<void> {
  http = await served({}, isShared);
  [ann, bob] = [await userOf('ann'), await userOf('bob')];
  if (isShared) await mkdir(at('bob'));
  await writeFile(at('project.py'), 'of the operator');
  assert.is((await bob('PUT', '/bob/plans.txt', { ...FILE, content: 'of bob' })).status, 201);
}

test.before.each(() => start());
test.after.each(() => http.stop());

async function unharmed(): Promise<void> {
  assert.is(await readFile(at('bob', 'plans.txt'), 'utf8'), 'of bob');
  assert.is(await readFile(at('project.py'), 'utf8'), 'of the operator');
  assert.equal(await readdir(at('bob')), ['plans.txt']);
  assert.equal((await readdir(http.folder)).sort(), ['ann', 'bob', 'project.py', 'shared']);
}

/** A path is refused in every way in which it can be asked for. */
async function refusesAll(path: string): Promise<void> {
  const answers = await Promise.all([
    ann('GET', path),
    ann('GET', `${path}?content=0`),
    ann('PUT', path, FILE),
    ann('PUT', path, { type: 'directory' }),
    ann('DELETE', path),
    ann('PATCH', path, { path: 'ann/taken' }),
    ann('POST', `${path}/checkpoints`),
    ann('POST', path, { type: 'notebook' }),
  ]);
  for (const answer of answers)
    assert.ok([403, 404].includes(answer.status), `${path}: ${answer.status}`);
}

test('a user sees and can write their own folder and the shared folder', async () => {
  assert.equal(await namesIn(ann, ''), ['ann', 'shared']);
  const made = await ann('POST', '', { type: 'notebook' });
  assert.is((await made.json()).path, 'ann/Untitled.ipynb');
  assert.is((await ann('PUT', '/shared/data.csv', FILE)).status, 201);
  assert.equal(await namesIn(bob, '/shared'), ['data.csv']);
  assert.equal(
    (await (await http.ask('/api/contents')).json()).content.map((each: Entry) => each.name),
    ['ann', 'bob', 'project.py', 'shared'],
  );
});

interface Entry {
  name: string;
}

test('no spelling of a URL path reaches the files of another user', async () => {
  const spellings = [
    '/bob/plans.txt',
    '/project.py',
    '/ann%2f..%2fbob%2fplans.txt',
    '/ann/%2e%2e/bob/plans.txt',
    '//bob/plans.txt',
    '/%2fbob/plans.txt',
    '/./bob/plans.txt',
    '/ann/..%00/bob/plans.txt',
    '/ann%5c..%5cbob%5cplans.txt',
    '/ann/%c0%ae%c0%ae/bob/plans.txt',
    '/ann/%EF%BC%8E%EF%BC%8E/bob/plans.txt',
    '/ANN',
    '/ann%20',
    '/bo%62/plans.txt',
    '/%62%6f%62/plans.txt',
    `/ann/${'x'.repeat(300)}`,
    `/ann${'/x'.repeat(3000)}`,
  ];
  for (const path of spellings) await refusesAll(path);
  for (const from of ['bob/plans.txt', 'ann/../bob/plans.txt', '/bob/plans.txt', 'project.py'])
    assert.is((await ann('POST', '', { copy_from: from })).status, 404, from);
  // A search in quadratic time would keep the gateway busy for minutes.
  const long = { copy_from: 'x'.repeat(900_000) };
  assert.is((await ann('POST', '', long)).status, 404);
  await ann('PUT', '/ann/mine.txt', FILE);
  for (const to of ['bob/x', 'x', 'ann/../x', 'ann', '', 'shared'])
    assert.ok((await ann('PATCH', '/ann/mine.txt', { path: to })).status >= 400, to);
  for (const path of ['', '/ann', '/shared']) {
    assert.ok((await ann('DELETE', path)).status >= 400, path);
    assert.ok((await ann('PATCH', path, { path: 'ann/x' })).status >= 400, path);
  }
  await unharmed();
});

test('symlinks made by a kernel reach only the files of its own user', async () => {
  await ann('PUT', '/ann/mine.txt', { ...FILE, content: 'mine' });
  const targets = {
    up: '..',
    bob: '../bob',
    whole: at('bob'),
    plans: '../bob/plans.txt',
    root: '/',
    process: '/proc/self',
    loop: 'loop',
    chain: 'bob',
    self: '.',
    fine: 'mine.txt',
    round: '../ann/mine.txt',
  };
  for (const [name, target] of Object.entries(targets)) await symlink(target, at('ann', name));
  for (const name of ['bob', 'whole', 'plans', 'root', 'process', 'loop', 'chain'])
    for (const path of [`/ann/${name}`, `/ann/${name}/plans.txt`, `/ann/${name}/bob/plans.txt`])
      await refusesAll(path);
  for (const path of ['/ann/up/bob', '/ann/up/new', '/ann/up/bob/plans.txt'])
    await refusesAll(path);
  for (const path of ['/ann/up/shared', '/ann/up/ann'])
    assert.is((await ann('DELETE', path)).status, 403, path);
  assert.equal(await namesIn(ann, '/ann/up'), ['ann', 'shared']);
  assert.equal(await namesIn(ann, '/ann'), ['fine', 'mine.txt', 'round', 'self', 'up']);
  for (const path of ['/ann/fine', '/ann/round', '/ann/self/self/mine.txt'])
    assert.is((await (await ann('GET', path)).json()).content, 'mine', path);
  await unharmed();
});

test('symlinks planted in the shared folder cannot redirect writes to private files', async () => {
  await ann('PUT', '/ann/thesis.txt', { ...FILE, content: 'of ann' });
  await bob('PUT', '/shared/data.txt', { ...FILE, content: 'of all' });
  const links = { 'notes.txt': '../ann/thesis.txt', ann: '../ann', 'tool.py': '../project.py' };
  for (const [name, target] of Object.entries(links)) await symlink(target, at('shared', name));
  await symlink('../project.py', at('bob', 'mine.py'));
  await symlink('data.txt', at('shared', 'same.txt'));
  const admin: Asking = (method, path, json) =>
    http.ask(`/api/contents${path}`, { method, ...(json ? { json } : {}) });
  for (const who of [ann, admin]) {
    for (const path of ['/shared/notes.txt', '/shared/tool.py', '/shared/ann/thesis.txt'])
      assert.is((await who('PUT', path, FILE)).status, 404, path);
    assert.is((await (await who('GET', '/shared/same.txt')).json()).content, 'of all');
  }
  assert.is((await admin('PUT', '/bob/mine.py', FILE)).status, 404);
  assert.is(await readFile(at('ann', 'thesis.txt'), 'utf8'), 'of ann');
  assert.is(await readFile(at('project.py'), 'utf8'), 'of the operator');
});

test('pipes, sockets and devices are not waited for, and endless files not read', async () => {
  await ann('GET', '');
  execFileSync('mkfifo', [at('ann', 'pipe')]);
  await writeFile(at('ann', 'huge'), '');
  await truncate(at('ann', 'huge'), 1e12);
  await refusesAll('/ann/pipe');
  assert.is((await ann('GET', '/ann/huge')).status, 413);
  assert.equal(await namesIn(ann, '/ann'), ['huge']);
});

test('saving over a hard link does not change the linked file of another user', async () => {
  await ann('GET', '');
  await link(at('bob', 'plans.txt'), at('ann', 'second'));
  assert.is((await ann('PUT', '/ann/second', FILE)).status, 200);
  await unharmed();
});

test('the contents API hides system folders, also behind symlinks', async () => {
  const { token } = http;
  await mkdir(at(HIDDEN));
  await writeFile(join(at(HIDDEN), 'admin.token'), token);
  await symlink(at(HIDDEN), at('link'));
  const admin = (path: string) => http.ask(`/api/contents/${path}`);
  for (const path of [HIDDEN, 'link', `${HIDDEN}/admin.token`, 'link/admin.token'])
    assert.is((await admin(path)).status, 404, path);
  const { content } = await (await admin('')).json();
  assert.not.ok(content.some(({ name }: Entry) => name === HIDDEN || name === 'link'));
});

test('assertSafePathSupport refuses container workspaces where folders cannot be held open', () => {
  const here = { folder: '/w', reached: '/w', isShared: false, hidden: [] };
  assertSafePathSupport({ ...here, isContained: false }, false);
  assertSafePathSupport({ ...here, isContained: true }, true);
  assert.throws(
    () => assertSafePathSupport({ ...here, isContained: true }, false),
    /Files are not served/,
  );
});

test('with one shared workspace, a user can list and write the folders of others', async () => {
  await http.stop();
  await start(true);
  assert.is((await ann('PUT', '/bob/plans.txt', FILE)).status, 200);
  assert.equal(await namesIn(ann, ''), ['bob', 'project.py']);
});

test.run();
