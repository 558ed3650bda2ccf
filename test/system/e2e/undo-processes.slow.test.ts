// time-limit: 600 s
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { ForkAnswer } from '../../../live/protocol/wire/fork.ts';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { installLargeLibrary } from './large-library.ts';
import type { NotebookClient } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

ownCache();
const test = suite('the processes of undo and fork');
const workspace = mkdtempSync(join(tmpdir(), 'nbos-undo-'));
const packages = join(workspace, 'site-packages');
const importers = installLargeLibrary(packages);
/** A setting that only a new process can take back. */
const SETTING = 'sys.setrecursionlimit(4321)';
/** Its pickle forgets `steps`, without an error. */
const LOSSY = `class Model:
    def __getstate__(self):
        return {'steps': 0}
model = Model()
model.steps = 7`;
let system: System;

test.before(async () => {
  if (missingKernel) return;
  writeFileSync(join(packages, 'extra.py'), '');
  const site = ['--hosts', '1', '--policy', 'auto', '--workspace', workspace];
  system = await System.up([...site, ...NO_POOL, ...LONG_HOST_TIMEOUT]);
});

test.after(async () => {
  const left = (await system?.stop()) ?? [];
  rmSync(workspace, { recursive: true });
  assert.equal(left, [], 'left behind');
});

/** Runs cells as `nbos exec` does. Returns what a cell prints, or its error. */
function cellsOf(client: NotebookClient) {
  return async (code: string): Promise<string> => {
    const { text, reply } = await client.run(code, { metadata: { nbos: { guest: true } } });
    return reply['status'] === 'ok' ? text.trim() : `${reply['ename']}: ${reply['evalue']}`;
  };
}

async function open(name: string) {
  const { id, client } = await system.notebook({ JPY_SESSION_NAME: join(workspace, name) });
  const run = cellsOf(client);
  await run(`import os, sys; sys.path.append('${packages}')`);
  const pid = async (): Promise<string> => (await run('print(os.getpid())')).split('\n').at(-1)!;
  return { id, run, pid };
}

/** Waits for a living process beside `others` that has imported the library. */
function preloaded(...others: string[]): Promise<string> {
  return system.until('a process has done its imports', async () =>
    importers()
      .map(({ pid }) => pid)
      .find((pid) => !others.includes(pid) && existsSync(`/proc/${pid}`)),
  );
}

const remove = (id: string) => system.json(`/api/kernels/${id}?final`, { method: 'DELETE' });
const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missingKernel, name, body);

check('a fork and an undo get a process with the imports, but no module of the user', async () => {
  const { id, run, pid } = await open('a.ipynb');
  writeFileSync(join(workspace, 'mine.py'), 'def size(): return 1\n');
  await run('import large, mine; data = bytearray(2**20)');
  const original = await pid();
  const forFork = await preloaded(original);
  writeFileSync(join(workspace, 'mine.py'), 'def size(): return 22\n');
  const request = { method: 'POST', body: '{"name": "b.ipynb"}' };
  const { kernel } = await system.json<ForkAnswer>(`/nbos/kernels/${id}/fork`, request);
  const inFork = cellsOf(await system.client(kernel));
  const seen = 'data[0] = 5; print(os.getpid(), mine.size(), os.path.basename(__session__))';
  assert.match(await inFork(seen), `${forFork} 22 b.ipynb`);
  const forUndo = await preloaded(original, forFork);
  await run(`import extra; data[0] = 9; ${SETTING}`);
  assert.match(await run('%undo'), /The copy may differ.*mine/);
  assert.match(await run('%undo --force'), 'new process');
  const after = 'print(os.getpid(), data[0], "extra" in sys.modules, sys.getrecursionlimit())';
  assert.match(await run(after), new RegExp(`${forUndo} 0 False (?!4321)`));
  const last = await preloaded(original, forFork, forUndo);
  await remove(id);
  await system.json(`/nbos/kernels/${kernel}/sleep`, { method: 'POST', body: '{}' });
  await system.until('no process is left', async () => !existsSync(`/proc/${last}`));
  assert.match(await inFork('print(data[0], len(data))'), '5 1048576');
  await remove(kernel);
});

check('imports that the target lacks, or made in another environment, are not used', async () => {
  const { id, run, pid } = await open('c.ipynb');
  await run('import large');
  await run(`import extra; ${SETTING}`);
  await run('pass');
  await preloaded(await pid());
  await run('%undo 1');
  assert.is(await run('print("large" in sys.modules)'), 'False');
  await run(`os.environ['FLAVOUR'] = 'other'; import large; ${SETTING}`);
  await run('pass');
  await preloaded(await pid());
  await run('%undo 2');
  assert.match(await run('print(large.FLAVOUR, "extra" in sys.modules)'), /None False$/);
  await remove(id);
});

check('the old process stays unless its successor has loaded all that the undo keeps', async () => {
  const { id, run, pid } = await open('d.ipynb');
  const original = await pid();
  await run(LOSSY);
  await run(SETTING);
  assert.match(await run('%undo'), /Nothing was undone.*model\.steps has another value/s);
  assert.match(await run('print(model.steps); del model'), /^7/);
  await run(`class Once:
    def __reduce__(self):
        return int, ('no number',)
once = Once()`);
  await run('del once; sys.setrecursionlimit(5432)');
  assert.match(await run('%undo'), /Nothing was undone.*cannot load.*once: .*no number.*--force/s);
  assert.is(await pid(), original);
  await remove(id);
});

check(
  'a fault in a kept state is reported by the next cell, and stays with the state',
  async () => {
    const { id, run } = await open('e.ipynb');
    await run(LOSSY);
    assert.match(await run('%keep best'), /^Kept/);
    assert.match(await run('del model'), /the state "best" is not saved whole: model: .*steps/);
    assert.match(await run('%states'), /^best \*/m);
    await run('%keep sound');
    assert.is(await run('pass'), '');
    await remove(id);
  },
);

test.run();
