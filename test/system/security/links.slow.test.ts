import { mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Served, served } from '../../live/gateway/server/http-server.ts';
import { exchanging } from './exchange.ts';

/** Ann's kernel exchanges a folder of hers for a link that leads out, while she asks for files. */
const test = suite('folders exchanged for links');
const ROUNDS = 60;
/** Which form a request meets is chance, so the rounds go on until both were met, for so long. */
const BOTH_FORMS_MS = 60_000;
const SECRETS = { 'notes.txt': 'of somebody else', 'list.txt': 'also', empty: undefined };
let http: Served;
let outside: string;
let own: string;
let ask: (method: string, path: string, json?: unknown) => ReturnType<Served['ask']>;

test.before.each(async () => {
  http = await served();
  const { token } = await http.users.add('ann', false);
  const headers = { authorization: `token ${token}` };
  ask = (method, path, json) =>
    http.ask(`/api/contents/ann/${path}`, { method, headers, ...(json ? { json } : {}) });
  outside = join(http.folder, '..', 'outside');
  own = join(http.folder, 'ann', 'd');
  await mkdir(outside);
  await mkdir(join(outside, 'empty'));
  for (const [name, text] of Object.entries(SECRETS))
    if (text !== undefined) await writeFile(join(outside, name), text);
  await mkdir(own, { recursive: true });
  await symlink(outside, `${own}.link`);
});
test.after.each(() => http.stop());

/** Has `attempt` run while the folder is exchanged; it must have met both of its forms. */
async function whileExchanged(attempt: (round: number) => Promise<boolean>): Promise<void> {
  const stop = await exchanging(own, `${own}.link`);
  const seen = { folder: 0, other: 0 };
  try {
    const until = performance.now() + BOTH_FORMS_MS;
    const lacksOne = (): boolean => seen.folder * seen.other === 0 && performance.now() < until;
    for (let round = 0; round < ROUNDS || lacksOne(); round++)
      seen[(await attempt(round)) ? 'folder' : 'other']++;
  } finally {
    await stop();
  }
  assert.ok(seen.folder > 0 && seen.other > 0, `nothing was exchanged: ${JSON.stringify(seen)}`);
  assert.equal((await readdir(outside)).sort(), Object.keys(SECRETS).sort());
  for (const [name, text] of Object.entries(SECRETS))
    if (text !== undefined) assert.is(await readFile(join(outside, name), 'utf8'), text);
  assert.equal(await readdir(join(outside, 'empty')), []);
}

test('swapping a folder for a symlink cannot make GET read or list files outside', async () => {
  await writeFile(join(own, 'notes.txt'), 'mine');
  await whileExchanged(async () => {
    const file = await ask('GET', 'd/notes.txt');
    const { content } = await file.json();
    assert.ok(file.status === 404 || content === 'mine', `${file.status} ${content}`);
    const listed = await ask('GET', 'd');
    const names = listed.ok ? (await listed.json()).content.map((each: Entry) => each.name) : [];
    assert.not.ok(names.includes('list.txt'));
    return file.ok;
  });
});

interface Entry {
  name: string;
}

test('swapping a folder for a symlink cannot make PUT or POST write outside', async () => {
  const file = { type: 'file', format: 'text', content: 'overwritten' };
  await whileExchanged(async () => {
    const saved = await ask('PUT', 'd/notes.txt', file);
    await ask('PUT', 'd/empty/new', { type: 'directory' });
    await ask('POST', 'd', { type: 'notebook' });
    return saved.ok;
  });
});

test('swapping a folder for a symlink cannot make DELETE or PATCH change files outside', async () => {
  await whileExchanged(async (round) => {
    const made = await ask('PUT', `x${round}`, { type: 'file', format: 'text', content: '' });
    assert.is(made.status, 201);
    const moved = await ask('PATCH', `x${round}`, { path: `ann/d/x${round}` });
    await ask('PATCH', 'd/list.txt', { path: `ann/taken${round}` });
    await ask('DELETE', 'd/notes.txt');
    await ask('DELETE', 'd/empty');
    return moved.ok;
  });
  const taken = (await readdir(join(http.folder, 'ann'))).filter((name) =>
    name.startsWith('taken'),
  );
  assert.equal(taken, []);
});

test('swapping a folder for a symlink cannot make copy_from copy a file from outside', async () => {
  await writeFile(join(own, 'notes.txt'), 'mine');
  await whileExchanged(async () => {
    const copied = await ask('POST', '', { copy_from: 'ann/d/notes.txt' });
    const { path } = await copied.json();
    if (copied.ok) assert.is(await readFile(join(http.folder, path), 'utf8'), 'mine');
    return copied.ok;
  });
});

test.run();
