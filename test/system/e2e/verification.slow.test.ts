import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

/** Its pickle forgets `steps`, without an error. */
const LOSSY = `class Model:
    def __getstate__(self):
        return {'steps': 0}
model = Model()
model.steps = 7`;
const DIFFERS = /Model: model\.steps has another value in another process/;

ownCache();
const test = suite('verification');

function withSystem(what: string, words: string[], body: (system: System) => Promise<void>): void {
  testWithPart(test, missingKernel, what, async () => {
    const system = await System.up([...NO_POOL, ...words, ...LONG_HOST_TIMEOUT]);
    let left: unknown[] = [];
    try {
      await body(system);
    } finally {
      left = await system.stop();
    }
    assert.equal(left, [], 'left behind');
  });
}

function untilSaving(system: System, id: string, state: string) {
  return system.until(state, async () => (await system.kernel(id)).saving?.state === state);
}

withSystem('a lossy variable keeps its process', ['--hosts', '3'], async (system) => {
  const { id, client } = await system.notebook();
  await client.run('import nbos, os\nx = [1, 2]');
  await untilSaving(system, id, 'saved');

  // The second cell is to move before the background verification has begun.
  await system.fault({ fault: 'move-every-cell', on: true });
  const first = await client.run(`${LOSSY}\nprint(os.getpid())`);
  const second = await client.run('print(os.getpid())');
  assert.is(second.text, first.text);
  assert.is((await client.run("print(model.steps, nbos.status()['saving'])")).text, '7 failed\n');
  const { saving, pinKinds } = await system.kernel(id);
  assert.match(saving!.reason, DIFFERS);
  assert.equal(pinKinds, ['unverified']);
  assert.match((await system.nbos(['kernels'])).stdout, / failed$/m);
  assert.match(await (await system.fetch('/metrics')).text(), 'saving{state="failed"} 1');
  assert.match((await system.nbos(['sleep', id])).stderr, DIFFERS);

  // Neither of these cells changes the pickle.
  await client.run('model.steps = 0');
  await untilSaving(system, id, 'saved');
  await client.run('model.steps = 8');
  await untilSaving(system, id, 'failed');

  const kept = await client.run('del model\nprint(os.getpid())');
  await untilSaving(system, id, 'saved');
  assert.is.not((await client.run('print(os.getpid())')).text, kept.text);

  const crashes = 'class Crashes:\n    def __reduce__(self):\n        os.abort()\nbad = Crashes()';
  assert.match(JSON.stringify((await client.run(crashes)).reply), 'while NotebookOS recorded');
  assert.match(JSON.stringify((await client.run('os.abort()')).reply), 'while this cell ran');
});

const WORKSPACE = mkdtempSync(join(tmpdir(), 'nbos-verify-'));

withSystem(
  'a corrected module no longer keeps the process',
  ['--hosts', '3', '--workspace', WORKSPACE],
  async (system) => {
    const { id, client } = await system.notebook();
    const write = (text: string): string => `pathlib.Path('typo.py').write_text('${text}')`;
    await client.run(`import pathlib; ${write('X = 1')}; import typo; ${write('def broken(:')}`);
    await untilSaving(system, id, 'failed');
    await client.run(write('X = 1'));
    await untilSaving(system, id, 'saved');
  },
);

withSystem(
  'a standby changes no file',
  ['--hosts', '3', '--workspace', WORKSPACE],
  async (system) => {
    const { id, client } = await system.notebook();
    await client.run(`import os
class Notes:
    def __setstate__(self, state): vars(self).update(state)
notes = Notes(); notes.file = open('notes.txt', 'w')`);
    await untilSaving(system, id, 'saved');
    await client.run(`class Results:
    def __init__(self, path): self.path, self.file = path, open(path, 'w')
    def __reduce__(self): return Results, (self.path,)
results = Results('results.csv'); print('0,0.9', file=results.file, flush=True)`);
    await untilSaving(system, id, 'failed');
    assert.match((await system.kernel(id)).saving!.reason, 'loading it writes to results.csv');
    assert.is((await client.run("print(open('results.csv').read(), end='')")).text, '0,0.9\n');
  },
);

const SINGLE = ['--hosts', '2', '--set', 'replicas=1', '--workspace', WORKSPACE];
test.after(() => rmSync(WORKSPACE, { recursive: true, force: true }));

withSystem('the only replica is verified before it moves or sleeps', SINGLE, async (system) => {
  const { id, client } = await system.notebook();
  const post = (what: string, body = {}) =>
    system.fetch(`/nbos/kernels/${id}/${what}`, { method: 'POST', body: JSON.stringify(body) });
  await client.run(LOSSY);
  assert.match(await (await post('migrate')).text(), DIFFERS);
  await system.until('one replica', async () => (await system.kernel(id)).replicas.length === 1);
  // A drain waits for the kernel, whose cells still run.
  const { host } = (await system.kernel(id)).replicas[0]!;
  assert.is((await system.nbos(['hosts', 'drain', host])).status, 0);
  assert.match((await system.nbos(['hosts'])).stdout, `would lose something: ${id.slice(0, 8)}`);
  assert.is((await client.run('print(model.steps)\ndel model\nx = [1]')).text, '7\n');
  await system.until('it has left', async () =>
    (await system.kernel(id)).replicas.every((each) => each.host !== host),
  );

  await client.run(LOSSY);
  assert.match(await (await post('sleep')).text(), DIFFERS);
  assert.is((await client.run('print(model.steps, x)')).text, '7 [1]\n');
  assert.ok((await post('sleep', { force: true })).ok);
  const woken = await client.run('print(model.steps, x)');
  assert.match(woken.text, /^NotebookOS: .*`model` was not saved correctly .*\n0 \[1\]\n$/);
  assert.is((await system.kernel(id)).pinned.length, 0);

  // The variable is verified, and its class is renamed before the kernel wakes.
  const write = (name: string) => `_ = open('nets.py', 'w').write('class ${name}: pass')`;
  await client.run(`${write('Net')}\nimport nets\nnet = nets.Net()`);
  assert.ok((await post('sleep')).ok);
  writeFileSync(join(WORKSPACE, 'nets.py'), 'class Renamed: pass');
  const { reply } = await client.run('pass');
  assert.match(String(reply['evalue']), '`net` could not be loaded');
  await untilSaving(system, id, 'incomplete');
});

test.run();
