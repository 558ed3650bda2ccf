import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { isAlive, LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';
import { VsCodeWindow } from './vscode-window.ts';

// time-limit: 600 s

const work = mkdtempSync(join(tmpdir(), 'nbos-vscode-'));
const folder = join(work, 'my thesis');
const BEGUN = join(work, 'begun');
const TRAINING = `import os, time
loss = 7
print('epoch', 1)
os.mkdir('${BEGUN}')
while True: time.sleep(0.1)`;
const PID = "import os; print('pid', os.getpid())";
const EMPTY = "name 'loss' is not defined";
let system: System;
const windows: VsCodeWindow[] = [];
const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missingKernel, name, body);

function saved(name: string): string {
  const cells = [{ cell_type: 'code', id: 'a', metadata: {}, source: TRAINING, outputs: [] }];
  const notebook = { nbformat: 4, nbformat_minor: 5, metadata: {}, cells };
  writeFileSync(join(folder, name), JSON.stringify(notebook));
  return join(folder, name);
}

function open(path: string): Promise<VsCodeWindow> {
  windows.push(new VsCodeWindow(system, path));
  return windows.at(-1)!.start();
}

/** Returns the id of the process that trains. */
async function train(window: VsCodeWindow): Promise<number> {
  const pid = Number(/pid (\d+)/.exec(await window.run(PID))![1]);
  await window.submit(TRAINING);
  await system.until('it trains', async () => existsSync(BEGUN));
  rmSync(BEGUN, { recursive: true });
  return pid;
}

test.before(async () => {
  if (missingKernel) return;
  mkdirSync(folder);
  system = await System.up(['--hosts', '1', '--workspace', work, ...NO_POOL, ...LONG_HOST_TIMEOUT]);
});
test.after.each(async () => {
  for (const window of windows.splice(0)) await window.close();
  for (const { id } of (await system?.status())?.kernels ?? [])
    await system.fetch(`/api/kernels/${id}?final`, { method: 'DELETE' });
});
test.after(async () => {
  await system?.stop();
  rmSync(work, { recursive: true });
});

check('Restart ends a training, also that of an untitled notebook', async () => {
  for (const path of [saved('restart.ipynb'), 'Untitled-1.ipynb']) {
    const window = await open(path);
    assert.match(window.probed, /^3$/m);
    const pid = await train(window);
    await window.restart();
    await system.until('the training has ended', async () => !isAlive(pid));
    assert.match(await window.run('loss'), EMPTY);
    assert.is((await system.status()).kernels.length, windows.length);
  }
});

check('a training outlives its window, and the next window can interrupt it', async () => {
  const path = saved('closed.ipynb');
  const first = await open(path);
  await train(first);
  await first.close();
  const second = await open(path);
  const cell = await second.submit("print('loss', loss, os.getcwd())");
  await system.until('a note', async () => /running: \[2\].*Interrupt ends/s.test(cell.text));
  assert.match((await system.nbos(['logs', 'closed.ipynb'])).stdout, 'epoch 1');
  await second.interrupt();
  assert.match(await second.done(cell), `loss 7 ${folder}`);
  await system.nbos(['output', 'closed.ipynb', '--into', path]);
  assert.match(readFileSync(path, 'utf8'), 'epoch 1');
});

check(
  'with a quota of one kernel, %undo brings the variables of a closed window back',
  async () => {
    assert.is((await system.nbos(['quota', 'admin', '--kernels', '1'])).status, 0);
    const path = saved('idle.ipynb');
    const first = await open(path);
    await first.run('loss = 7');
    const slept = await system.nbos(['sleep', 'idle.ipynb']);
    assert.is(slept.status, 0, slept.stderr);
    await first.close();
    const second = await open(path);
    const empty = await second.run('loss');
    assert.match(empty, 'started empty', empty);
    assert.match(empty, EMPTY, empty);
    await second.run('%undo shutdown-1');
    assert.match(await second.run("print('loss', loss)"), 'loss 7');
    await second.restart();
    const after = await second.run('loss');
    assert.match(after, EMPTY);
    assert.not.match(after, 'started empty');
    assert.not.ok(second.states.includes('restarting'));
  },
);

check('a new window takes the training over from one that has lost its connection', async () => {
  assert.is((await system.nbos(['quota', 'admin', '--kernels', '1'])).status, 0);
  const path = saved('lost.ipynb');
  const lost = await open(path);
  const pid = await train(lost);
  const window = await open(path);
  assert.is(lost.relay.exitCode, 0);
  await window.interrupt();
  assert.match(await window.run(PID), `pid ${pid}`);
});

test.run();
