// time-limit: 600 s
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import type { NotebookClient } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

ownCache();
const test = suite('undo and fork');
const NOTEBOOK = JSON.stringify({
  nbformat: 4,
  nbformat_minor: 5,
  metadata: {},
  cells: [{ cell_type: 'raw', source: 'x', metadata: {} }],
});
let system: System;
let workspace = '';

test.before(async () => {
  if (missingKernel) return;
  workspace = mkdtempSync(join(tmpdir(), 'nbos-undo-'));
  const options = ['undoMb=3', 'forgetAfterDays=0.00005'].flatMap((each) => ['--set', each]);
  system = await System.up([
    '--hosts',
    '3',
    '--workspace',
    workspace,
    ...LONG_HOST_TIMEOUT,
    ...options,
  ]);
});

test.after(async () => {
  if (missingKernel) return;
  const left = await system.stop();
  rmSync(workspace, { recursive: true });
  assert.equal(left, [], 'left behind');
});

/** `run` returns what a cell prints, or its error. */
function cellsOf(client: NotebookClient) {
  return async (code: string): Promise<string> => {
    const { text, reply } = await client.run(code);
    return reply['status'] === 'ok' ? text.trim() : `${reply['ename']}: ${reply['evalue']}`;
  };
}

async function open(name: string) {
  const path = join(workspace, name);
  if (!existsSync(path)) writeFileSync(path, NOTEBOOK);
  const { id, client } = await system.notebook({ KERNEL_GPUS: '0', JPY_SESSION_NAME: name });
  return { id, client, run: cellsOf(client) };
}

async function archive(id: string, client: NotebookClient): Promise<void> {
  client.close();
  await system.json(`/nbos/kernels/${id}/sleep`, { method: 'POST', body: '{}' });
  await system.until('it is archived', async () => (await system.kernel(id)).replicas.length === 0);
}

/** The large blob files of a kernel on all hosts. */
function blobsOf(kernel: string): { name: string; ino: number }[] {
  const hosts = join(system.data, 'hosts');
  const folders = readdirSync(hosts).map((host) => join(hosts, host, 'blobs', kernel));
  return folders.filter(existsSync).flatMap((folder) =>
    readdirSync(folder).flatMap((name) => {
      const file = statSync(join(folder, name), { throwIfNoEntry: false });
      return file && file.size >= 2 ** 20 ? [{ name, ino: file.ino }] : [];
    }),
  );
}

const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missingKernel, name, body);

check('a value that a cell only showed or named again is not reported as restored', async () => {
  const { run } = await open('shown.ipynb');
  for (const code of ['model = {"w": 1}', 'model["w"] = 10', 'model', 'model']) await run(code);
  assert.match(await run('%undo'), /No variable was different\. \[2\] changed model; "%undo 1"/);
  assert.match(await run('%undo 2'), /No variable was different\. \[2\] changed/);
  assert.match(await run('%states'), /\(now\) .*%undo 2\n/);
  for (const code of ['model', '[]']) await run(code);
  assert.match(await run('%undo'), /No variable was different/);
  await run('alias = model');
  assert.match(await run('%undo'), /after \[\d+\]\.\nRemoved: alias\.\nFiles/);
  await run('model["w"] = 20; model');
  assert.match(await run('%undo'), /Restored: model\./);
  assert.match(await run('%undo 1'), /Restored: model\./);
  assert.is(await run('print(model)'), "{'w': 1}");
});

check('a change of a class, of an import or of what is shared is reported', async () => {
  const { run } = await open('subtle.ipynb');
  await run('class Outer:\n    class Inner: size = 1');
  await run('Outer.Inner.size = 2');
  assert.match(await run('%undo'), 'Restored: a class.');
  await run('import math as m\nclass Config: rate = 1\np, q = [1], [1]');
  for (const [code, restored] of [
    ['import cmath as m', 'm'],
    ['q = p', '[pq], [pq]'],
    ['Config.rate = 2', 'Config'],
  ]) {
    await run(code!);
    assert.match(await run('%undo'), new RegExp(`Restored: .*\\b${restored}\\b`), code);
  }
});

check('an undo takes back variables, seeds and settings, and can be undone', async () => {
  const { run } = await open('basic.ipynb');
  assert.match(await run('%undo'), /no cell to undo/);
  await run(
    'import os, random, sys\nrandom.seed(1); a = [1]; both = dict(a=a); rows = (n for n in a)',
  );
  await run('pass');
  await run('del rows');
  const pid = await run('stream = (n for n in range(9)); print(os.getpid())');
  const drawn = await run('a.append(2); late = 1; print(random.random())');
  assert.match(await run('%states'), /6 \(now\).*a\.append.* late/);
  assert.match(
    await run('%undo'),
    /after \[5\]\.\nRestored: a, both, seeds or settings\.\nRemoved: late\.\nLeft .*: stream/,
  );
  assert.is(
    await run(
      'print(a, both["a"] is a, "late" in dir(), next(stream), random.random(), os.getpid())',
    ),
    `[1] True False 0 ${drawn} ${pid}`,
  );
  await run('%undo 6');
  assert.is(await run('print(a, late)'), '[1, 2] 1');

  await run('import decimal; decimal.getcontext().prec = 3; sys.setrecursionlimit(4321)');
  assert.match(await run('%undo'), /Nothing was undone.\nThis would be lost: stream: .*--force/s);
  assert.match(await run('%states'), /Not saved whole: rows/);
  assert.match(await run('%undo --force'), /after \[11\].*Lost: stream/s);
  assert.is(
    await run(
      'import decimal; print(decimal.getcontext().prec, sys.getrecursionlimit() == 4321, a)',
    ),
    '28 False [1, 2]',
  );
  assert.match(await run('x = 1\n%undo'), /UsageError/);

  await run(
    'import nbos, subprocess; board = subprocess.Popen(["sleep", "900"]); cache = [1]; nbos.exclude("cache")',
  );
  for (const code of ['class Base: pass', 'class Late(Base): pass', '%undo']) await run(code);
  assert.is(await run('print(Base.__subclasses__())'), '[]');
  await run('x = 2');
  assert.match(await run('%undo'), /Not stopped.*sleep 900/);
  assert.is(await run('print(x, cache, board.poll()); board.kill()'), '1 [1] None');

  // A value that the target did not have, or that is gone already, needs no --force.
  await run('board.wait(); del cache');
  await run('later = (n for n in "ab")');
  assert.match(await run('%undo'), /Removed: later.*Lost: later: generator/s);
  assert.match(await run('%undo 2'), /after \[2\].*Missing from that state: rows/s);
});

check('the history is bounded, and survives archiving; named states outlast restarts', async () => {
  let { id, client, run } = await open('long.ipynb');
  await run('data = bytes([0]) * 2**20');
  await run('%keep first');
  for (let n = 3; n <= 7; n++) await run(`data = bytes([${n}]) * 2**20`);
  assert.match(await run('%undo 3'), /is not kept.*3 MB/s);
  // A host that got a blob only after its eviction keeps it for the minute of `blobKeepMs`.
  await system.until(
    'evicted blobs are gone',
    async () => {
      // Hosts collect garbage after each save.
      await run('%keep probe');
      await run('%states drop probe');
      return new Set(blobsOf(id).map(({ name }) => name)).size === 4;
    },
    150_000,
  );
  const [usage] = await system.json<{ stateMb: { used: number } }[]>('/nbos/users');
  assert.ok(usage!.stateMb.used >= 3, 'the history counts against the quota');
  await archive(id, client);
  client = await system.client(id);
  run = cellsOf(client);
  await run('%undo 6');
  assert.is(await run('print(data[0])'), '6');

  await archive(id, client);
  await system.json(`/api/kernels/${id}/restart`, { method: 'POST' });
  client = await system.client(id);
  run = cellsOf(client);
  assert.match(await run('data'), /NameError/);
  await run('%undo first');
  assert.is(await run('print(data[0])'), '0');

  // This is how the kernelspec restarts a kernel.
  await system.json(`/api/kernels/${id}?final&successor=relay`, { method: 'DELETE' });
  await system.until('it has restarted', async () => (await system.kernel(id)).state === 'idle');
  await system.json(`/api/kernels/${id}`, { method: 'DELETE' });
  ({ run } = await open('long.ipynb'));
  assert.match(await run('data'), /NameError/);
  assert.match(await run('%states'), /first/);
  await run('%states clear');
  assert.match(await run('%undo first'), /No state is named/);
});

check('an undo does not enter a new folder that has the former name of its own', async () => {
  const at = (path: string) => join(workspace, path);
  mkdirSync(at('before/data'), { recursive: true });
  const { id, client } = await system.notebook({
    KERNEL_GPUS: '0',
    KERNEL_WORKING_DIR: at('before'),
  });
  const run = cellsOf(client);
  await run('import os; os.chdir("data")');
  renameSync(at('before'), at('after'));
  mkdirSync(at('before/data'), { recursive: true });
  await run('x = 1');
  assert.match(await run('%undo'), 'x');
  assert.is(await run('print(os.getcwd())'), realpathSync(at('after/data')));
  // A new process cannot find a directory that was renamed alone, and says so.
  await system.json(`/nbos/kernels/${id}/sleep`, { method: 'POST', body: '{}' });
  renameSync(at('after/data'), at('after/old'));
  mkdirSync(at('after/data'));
  const { text } = await client.run('pass', { metadata: { cellId: 'a' } });
  assert.match(text, 'is another one than before');
  client.close();
});

check('a fork has the variables, shares their blobs, and outlives its original', async () => {
  const { id, client, run } = await open('train.ipynb');
  await run('data = bytes(2**20); rate = [1]');
  await run('rate.append(2); log = open("log.txt", "w")');
  const fork = (...words: string[]) => system.nbos(['fork', 'train.ipynb', '--to', ...words]);
  assert.match((await fork('b.ipynb')).stderr, /Open for writing in both kernels: log.txt/);
  assert.not.ok(existsSync(join(workspace, 'b.ipynb')));
  const made = await fork('b.ipynb', '--at', '1');
  assert.match(made.stdout, /after \[1\]/, made.stderr);
  assert.match((await fork('b.ipynb', '--force')).stderr, /exists/);
  const copy = await open('b.ipynb');
  assert.match(await copy.run('rate.append(3); print(rate, len(data))'), /\[1, 3\] 1048576$/m);
  assert.is(await run('log.close(); print(rate)'), '[1, 2]');
  const original = blobsOf(id).map(({ ino }) => ino);
  assert.equal(new Set(blobsOf(copy.id).map(({ ino }) => original.includes(ino))), new Set([true]));

  await archive(id, client);
  assert.is((await fork('c.ipynb')).stderr, '');
  await system.json(`/api/kernels/${id}?final`, { method: 'DELETE' });
  await archive(copy.id, copy.client);
  const again = cellsOf(await system.client(copy.id));
  await again(/%undo \d+/.exec(await again('%undo'))![0]);
  assert.is(await again('print(rate, len(data))'), '[1] 1048576');
  const seen = await (await open('c.ipynb')).run('print(rate)');
  assert.match(seen, /^\[1, 2\]$/m, seen);
});

testWithPart(
  test,
  missingKernel,
  'unnamed undo states are evicted at the state quota, and named ones are kept',
  async () => {
    for (const { id } of (await system.status()).kernels)
      await system.fetch(`/api/kernels/${id}`, { method: 'DELETE' });
    const usedMb = async () =>
      (await system.json<{ stateMb: { used: number } }[]>('/nbos/users'))[0]!.stateMb.used;
    const { run } = await open('quota.ipynb');
    for (const code of [
      "x = b'a' * 900_000",
      '%keep a',
      "x = b'b' * 2_000_000",
      "x = b'c' * 900_000",
    ])
      await run(code);
    await system.until('all is counted', async () => (await usedMb()) > 3.5);
    await system.nbos(['quota', 'admin', '--state-mb', '1']);
    assert.not((await system.fetch('/api/kernels', { method: 'POST', body: '{}' })).ok);
    assert.ok((await usedMb()) > 3.5, 'nothing is dropped in vain');
    await system.nbos(['quota', 'admin', '--state-mb', '3']);
    await open('admitted.ipynb');
    await system.until('states have given way', async () => (await usedMb()) < 3);
    await run('%undo a');
    assert.is(await run('print(x[:1])'), "b'a'");
  },
);

test.run();
