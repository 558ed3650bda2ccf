// time-limit: 600 s
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { ForkAnswer } from '../../../live/protocol/wire/fork.ts';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { gateIn } from './gate.ts';
import { NotebookClient } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

ownCache();
const test = suite('%restore, and undos that were not meant');
const IN_NOTEBOOK = { metadata: { cellId: 'any' } };
let system: System;
let workspace = '';

test.before(async () => {
  if (missingKernel) return;
  workspace = mkdtempSync(join(tmpdir(), 'nbos-restore-'));
  system = await System.up([
    '--hosts',
    '3',
    '--workspace',
    workspace,
    '--trust-users',
    ...LONG_HOST_TIMEOUT,
  ]);
});

test.after(async () => {
  if (missingKernel) return;
  const left = await system.stop();
  rmSync(workspace, { recursive: true });
  assert.equal(left, [], 'left behind');
});

const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missingKernel, name, body);

/** The result runs cells in turn, and returns what the last one prints, or its error. */
function cellsOf(client: NotebookClient) {
  return async (...cells: string[]): Promise<string> => {
    let said = '';
    for (const code of cells) {
      const { text, reply } = await client.run(code, IN_NOTEBOOK);
      said = reply['status'] === 'ok' ? text.trim() : `${reply['ename']}: ${reply['evalue']}`;
    }
    return said;
  };
}

function writeNotebook(name: string, ...sources: string[]): string {
  const cells = ['pass', ...sources].map((source, at) => {
    const empty = { metadata: {}, outputs: [], execution_count: null };
    return { id: `c${at}`, cell_type: 'code', source, ...empty };
  });
  const path = join(workspace, name);
  writeFileSync(path, JSON.stringify({ nbformat: 4, nbformat_minor: 5, metadata: {}, cells }));
  return path;
}

async function open(name: string, ...sources: string[]) {
  const path = writeNotebook(name, ...sources);
  const { id, client } = await system.notebook({ KERNEL_GPUS: '0', JPY_SESSION_NAME: name });
  const exec = async (...words: string[]): Promise<string> => {
    const { stdout, stderr } = await system.nbos(['exec', path, ...words]);
    return stdout + stderr;
  };
  return { id, client, run: cellsOf(client), exec };
}

const MODEL = `import numpy
class Model:
    def __init__(self): self.weights = numpy.zeros(300_000)
class Optimizer:
    def __init__(self, model): self.weights = model.weights
    def step(self, by): self.weights += by`;
const BUILD = 'model = Model(); optimizer = Optimizer(model)';

check('%restore takes back one table, and keeps the results that came later', async () => {
  const { run } = await open('table.ipynb');
  await run('import os, pandas\ndf = pandas.DataFrame({"a": [1, 2]}); df.name = "train"', 'df');
  const pid = await run('df.loc[0, "a"] = 9', 'doubled = df.a * 2; df', 'print(os.getpid())');
  await run('stream = (n for n in range(3)); total = 42');
  assert.match(await run('%restore df from 2'), /^df is as it was after \[2\]\.\nLeft as .*stream/);
  const SHOWN = 'print(df.a.tolist(), df.name, doubled.tolist(), total, next(stream), os.getpid())';
  assert.is(await run(SHOWN), `[1, 2] train [18, 4] 42 0 ${pid}`);
  assert.is(await run('%undo 6', 'print(df.a.tolist())'), '[9, 2]');
  assert.match(await run('%restore total from 2'), /no variable total after \[2\]\.\n.*: df, os/);
  assert.match(await run('%restore stream from 6'), /stream was not saved after \[6\]: generator/);
  assert.match(await run('%restore df'), /Expected names and a source/);
});

check('%restore brings an optimizer along, and refuses to leave a later one stale', async () => {
  const { run } = await open('model.ipynb');
  await run(MODEL, BUILD, '%keep start', 'optimizer.step(1); epochs = 1');
  assert.match(await run('%restore model from start'), /shared objects: optimizer\./);
  assert.is(await run('optimizer.step(5); print(model.weights[0], epochs)'), '5.0 1');
  await run('second = Optimizer(model)');
  assert.match(
    await run('%restore model from start'),
    /Nothing was restored.*: second\..*--force/s,
  );
  assert.match(await run('%restore model from start --force'), /from before: second\./);
  assert.is(await run('print(model.weights[0], second.weights[0])'), '0.0 5.0');
});

check(
  '%restore loads an object of a class that was defined again, also in a new process',
  async () => {
    const { id, run } = await open('classes.ipynb');
    await run('class Net:\n    size = 1', 'old = Net()', 'del old', 'class Net:\n    size = 2');
    await run('new = Net(); import gc; _ = gc.collect()', '%restore old from 2');
    const SHOWN = 'print(old.size, new.size, Net.size, type(new) is Net)';
    assert.is(await run('pass', SHOWN), '1 2 2 True');
    await run('%restore old from 2');
    assert.is((await system.nbos(['sleep', id])).status, 0);
    assert.is(await run('pass', SHOWN), '1 2 2 True');
  },
);

check(
  "%restore fetches a fork's model, and a variable of a notebook that was shut down",
  async () => {
    const { id, run } = await open('train.ipynb');
    await run(MODEL, BUILD, 'rate = 1');
    writeNotebook('try it.ipynb');
    const request = { method: 'POST', body: '{"name": "try it.ipynb"}' };
    const fork = await system.json<ForkAnswer>(`/nbos/kernels/${id}/fork`, request);
    await cellsOf(await system.client(fork.kernel))('rate = 7; optimizer.step(rate)', 'model');
    assert.match(
      await run('%restore model from try it.ipynb'),
      /after \[5\] in try it\.ipynb\.\nAlso/,
    );
    assert.is(
      await run('optimizer.step(rate); print(model.weights[-1], type(model) is Model)'),
      '8.0 True',
    );

    const other = await open('other.ipynb');
    await other.run(MODEL.replaceAll('Model', 'Head'), 'head = Head(); head.weights += 3');
    await system.json(`/api/kernels/${other.id}`, { method: 'DELETE' });
    const said = await run('%restore head from other.ipynb');
    assert.match(said, /^head is as.*objects: Head\./s, said);
    assert.is((await system.nbos(['sleep', id])).status, 0);
    assert.is(await run('pass', 'print(head.weights[-1], model.weights[-1])'), '3.0 8.0');
    assert.match(await run('%restore head from nowhere.ipynb'), /no kernel for nowhere\.ipynb/);
  },
);

check("%restore does not find another user's notebook", async () => {
  await (await open('secret.ipynb')).run('password = "hunter2"');
  const request = { method: 'POST', body: '{"name": "eve"}' };
  const { token } = await system.json<{ token: string }>('/nbos/tokens', request);
  const started = await fetch(`${system.url}/api/kernels`, {
    method: 'POST',
    headers: { authorization: `token ${token}` },
    body: JSON.stringify({ name: 'python3', env: { KERNEL_GPUS: '0' } }),
  });
  const { id } = (await started.json()) as { id: string };
  const client = await NotebookClient.open(system.url, token, id);
  try {
    for (const path of ['secret.ipynb', join(workspace, 'secret.ipynb')])
      assert.match(await cellsOf(client)(`%restore password from ${path}`), /you have no kernel/);
  } finally {
    client.close();
  }
});

check('%undo and %restore are refused in a Run All and from --cells', async () => {
  const { client, run, exec } = await open('replay.ipynb', '%undo 0');
  const runAll = (...cells: string[]) =>
    Promise.all(cells.map((code) => client.execute(code, IN_NOTEBOOK).done));
  for (const leftover of ['%undo', '%undo --force', '%restore prices from 1']) {
    const replies = await runAll('prices = [60, -999]', 'prices = [60]', leftover, 'prices = 0');
    assert.equal(
      replies.map((reply) => reply['status']),
      ['ok', 'ok', 'error', 'aborted'],
    );
    assert.match(String(replies[2]!['evalue']), /together with other cells/);
  }
  const [first] = await runAll('%undo', 'prices = 0');
  assert.match(String(first!['evalue']), /together with other cells/);
  assert.match(await exec('--cells', 'all'), /%undo was sent from the notebook's file/);
  assert.is(await run('print(prices)'), '[60]');
  // JupyterLab's menu has asked whether to wait for the running cell.
  const running = client.execute('import time; time.sleep(0.3); prices = 0', IN_NOTEBOOK);
  await client.run('%undo', { metadata: { nbos: { isFromMenu: true } } });
  await running.done;
  assert.is(await run('print(prices)'), '[60]');
});

check("a bare %undo refuses another client's cell, and names a command that works", async () => {
  const { id, run, exec } = await open('shared.ipynb');
  await run('rows = list(range(100))');
  await exec('del rows[10:]');
  await run('labels = {"cat": 1}');
  const refusal = await exec('%undo');
  assert.match(refusal, /came from the notebook: \[3\] labels/);
  assert.match(await exec(/%restore .*/.exec(refusal)![0]), /rows is as it was after \[1\]/);
  assert.match(await run('%undo'), /came from nbos exec/);
  assert.is(await run('print(len(rows), labels)'), "100 {'cat': 1}");
  // A page that was reloaded is the same client.
  assert.match(await cellsOf(await system.client(id))('%undo'), /as they were/);
});

check('%restore through nbos exec removes the appended cell that it takes back', async () => {
  const { run, exec } = await open('prices.ipynb');
  const divisions = () =>
    readFileSync(join(workspace, 'prices.ipynb'), 'utf8').split('/ 100').length - 1;
  await exec('--append', 'price = 6000');
  await exec('--append', 'price = price / 100; raise ValueError');
  await run('hers = 42');
  assert.match(await exec('%restore price from 1'), /removed 1 appended cell/);
  assert.is(divisions(), 0);
  await exec('%undo');
  assert.is(divisions(), 1);
  await exec('--append', 'price += 1');
  assert.match(await exec('%restore price from 1'), /no cell of .* does what the %restore in/);
  assert.is(divisions(), 1);
});

const cellsIn = (name: string): { id: string; source: string | string[] }[] =>
  JSON.parse(readFileSync(join(workspace, name), 'utf8')).cells;
const sourcesIn = (name: string) => cellsIn(name).map(({ source }) => [source].flat().join(''));

check('nbos exec removes the appended cell that an undo in the notebook took back', async () => {
  const { client, run, exec } = await open('hers.ipynb');
  await exec('--append', 'p = 6000');
  await exec('--append', 'p = p / 100');
  assert.match(await run('%undo 1'), 'This takes back [2] from nbos exec');
  const said = await exec('--append', 'p /= 100; print(p)');
  assert.match(said, '60.0');
  assert.match(said, 'the notebook has taken back your [2]');
  assert.equal(sourcesIn('hers.ipynb'), ['pass', 'p = 6000', 'p /= 100; print(p)']);
  await run('%undo 3');
  await client.run('p /= 100; print(p)', { metadata: { cellId: cellsIn('hers.ipynb')[2]!.id } });
  assert.is((await exec('print(p)')).trim(), '60.0');
  assert.is(sourcesIn('hers.ipynb').length, 3, 'a cell that she ran again stays');
  await run('%undo 4');
  assert.is((await exec('print(p)')).trim(), '60.0');
  assert.is(sourcesIn('hers.ipynb').length, 3, 'so it does when its first run is back');
});

check("a notebook's next cell says once that nbos exec has undone its cells", async () => {
  const { run, exec } = await open('mirror.ipynb');
  await exec('x = 1');
  await run('hers = 2');
  await exec('x = 3');
  await exec('%undo');
  assert.is(await run('hers += 1'), '');
  assert.match(await exec('%undo 1'), 'This takes back [2], [5] from the notebook');
  assert.match(await run('print(x)'), 'nbos exec has taken back your [2], [5]');
  assert.is(await run('print(x)'), '1');
});

check('nbos fork gives the copy the cells that the notebook has run but not saved', async () => {
  const { client, exec } = await open('unsaved.ipynb', 'rate = 1');
  const type = (cellId: string, code: string) => client.run(code, { metadata: { cellId } });
  await type('c1', 'rate = 2');
  await type('mistake', 'rate = 99');
  await type('undo', '%undo');
  await type('new', 'step = rate * 5');
  await type('twin', 'pass');
  await exec('--append', 'print(step)');
  await system.nbos(['fork', join(workspace, 'unsaved.ipynb'), '--to', 'copy.ipynb']);
  assert.equal(sourcesIn('copy.ipynb'), [
    'pass',
    'rate = 2',
    'step = rate * 5',
    'pass',
    'print(step)',
  ]);
  assert.equal(sourcesIn('unsaved.ipynb'), ['pass', 'rate = 1', 'print(step)']);
  await type('c0', 'pass');
  const earlier = ['fork', join(workspace, 'unsaved.ipynb'), '--to', 'early.ipynb', '--at', '6'];
  assert.match((await system.nbos(earlier)).stderr, 'the copy keeps [7], whose changes');
});

check('--append puts a cell above an empty last cell, and above one that ran later', async () => {
  const { client, exec } = await open('order.ipynb', 'print(w)', '');
  const gate = gateIn(workspace);
  const slow = `${gate.waits}\nw = 1`;
  await exec('--append', slow, '--detach');
  gate.open();
  await client.run('print(w)', { metadata: { cellId: 'c1' } });
  await exec('--append', 'w = 2');
  assert.equal(sourcesIn('order.ipynb'), ['pass', slow, 'print(w)', 'w = 2', '']);
});

/** Like a molecule of RDKit, it leaves its properties out of its pickle. */
const CHEMISTRY = `import os, sys, tempfile
folder = os.path.join(tempfile.mkdtemp(dir='.'), 'site-packages')
os.makedirs(folder)
open(os.path.join(folder, 'chemistry.py'), 'w').write('''
class Molecule:
    def __reduce__(self): return Molecule, ()
''')
sys.path.append(os.path.abspath(folder))
import chemistry`;

check('%undo keeps an object that the cell only showed, and refuses a worse copy', async () => {
  const { run } = await open('molecules.ipynb');
  await run(CHEMISTRY, 'molecules = [chemistry.Molecule()]; molecules[0].name = "water"');
  assert.match(await run('x = 1; molecules', '%undo'), /Removed: x\./);
  assert.is(await run('print(molecules[0].name)'), 'water');
  for (const mistake of ['molecules.append(1)', 'sys.setrecursionlimit(4321)']) {
    assert.match(
      await run(mistake, '%undo'),
      /Nothing was undone\.\nThe copy may differ.*molecules/,
    );
    assert.is(await run('print(molecules[0].name)'), 'water');
  }
  assert.match(await run('%undo 2 --force'), /May differ from that state: molecules/);
});

test.run();
