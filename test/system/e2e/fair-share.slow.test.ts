// time-limit: 300 s
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { isStopped } from '../../live/agent/kernel/is-stopped.ts';
import { testWithPart } from '../../support/skip.ts';
import { gateIn } from './gate.ts';
import { textOf } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { isAlive, LONG_HOST_TIMEOUT, System } from './system.ts';

const test = suite('taking turns on one GPU');
const live = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missingKernel, name, body);
const files = mkdtempSync(join(tmpdir(), 'nbos-turns-'));
const SETTINGS = ['timeSliceMs=500', 'parkMs=0', 'unparkMs=0', 'suspendShare=10'];
let system: System;
let long: Awaited<ReturnType<System['notebook']>>;
let quick: typeof long;

test.before(async () => {
  if (missingKernel !== '') return;
  system = await System.up([
    ...['--policy', 'fair', '--hosts', '1', '--replicas', '1', '--gpus-per-host', '1', '--split'],
    ...['--workspace', files, ...LONG_HOST_TIMEOUT, ...SETTINGS.flatMap((each) => ['--set', each])],
  ]);
  long = await system.notebook({ KERNEL_GPUS: '1' });
  quick = await system.notebook({ KERNEL_GPUS: '1' });
});
test.after(async () => {
  if (missingKernel === '') assert.equal(await system.stop(), [], 'processes left behind');
  rmSync(files, { recursive: true, force: true });
});

/** A background training with a child process, and a neighbour's cell that keeps it suspended. */
async function suspended() {
  const [end, neighbour] = [gateIn(files), gateIn(files)];
  const training = long.client.execute(
    `# nbos: background
import os, subprocess
runs = globals().get('runs', 0) + 1
child = subprocess.Popen(['sleep', '600'])
print(os.getpid(), child.pid, flush=True)
try:
${end.waits.replace(/^/gm, '    ')}
finally:
    child.kill(); child.wait(); del child`,
    { metadata: { cellId: 'a' } },
  );
  const said = async () => /(\d+) (\d+)\n/.exec(textOf(training.outputs)) ?? undefined;
  const pids = (await system.until('it runs', said)).slice(1).map(Number);
  const cell = quick.client.execute(`print('mine', flush=True)\n${neighbour.waits}`);
  await system.until('the neighbour runs', async () => textOf(cell.outputs).includes('mine'));
  assert.equal(pids.map(isStopped), [true, true]);
  return { training, cell, pids, end, neighbour };
}

const printed = async (code: string) => (await long.client.run(code)).text.trim();

live(
  'a suspended cell pauses with its child processes, reports it, and finishes normally',
  async () => {
    const { training, cell, end, neighbour } = await suspended();
    const [queued] = (await system.kernel(long.id)).queue;
    assert.match(queued!.reason, /suspended for .* so far/);
    neighbour.open();
    assert.is((await cell.done)['status'], 'ok');
    const isTold = async () => JSON.stringify(training.outputs).includes('was suspended once');
    await system.until('it says so', isTold);
    end.open();
    assert.is((await training.done)['status'], 'ok');
    assert.is(await printed('print(runs)'), '1');
  },
);

live('interrupting a suspended cell keeps its variables, and the other cell finishes', async () => {
  const { training, cell, neighbour } = await suspended();
  await system.json(`/api/kernels/${long.id}/interrupt`, { method: 'POST' });
  assert.is((await training.done)['ename'], 'KeyboardInterrupt');
  neighbour.open();
  assert.is((await cell.done)['status'], 'ok');
  assert.is(await printed('print(runs)'), '2');
});

live('restarting a kernel ends the processes of its suspended cell', async () => {
  const { training, cell, pids, neighbour } = await suspended();
  await system.json(`/api/kernels/${long.id}/restart`, { method: 'POST' });
  assert.is.not((await training.done)['status'], 'ok');
  await system.until('its processes are gone', async () => !pids.some(isAlive));
  neighbour.open();
  assert.is((await cell.done)['status'], 'ok');
});

live('a server keeps running, unless the kernel is connected to it or has forked it', async () => {
  const { client } = await system.notebook({ KERNEL_GPUS: '1' });
  const [end, neighbour] = [gateIn(files), gateIn(files)];
  const training = client.execute(`# nbos: background
def train():
    import os, re, socket, subprocess, sys, time
    words = [sys.executable, '-um', 'http.server', '-b', '127.0.0.1', '0']
    servers = [subprocess.Popen(words, stdout=subprocess.PIPE, text=True) for _ in range(2)]
    ports = [int(re.search(r'port (\\d+)', each.stdout.readline())[1]) for each in servers]
    own = socket.create_server(('127.0.0.1', 0))
    worker = os.fork() or time.sleep(600)
    link = socket.create_connection(('127.0.0.1', ports[1]))
    pids = [each.pid for each in servers] + [worker]
    print('ready', ports[0], *pids, os.getpid(), flush=True)
${end.waits.replace(/^/gm, '    ')}
    for pid in pids: os.kill(pid, 9)
train()`);
  const said = async () => /ready ([\d ]+)\n/.exec(textOf(training.outputs))?.[1];
  const [port, server, ...others] = (await system.until('it runs', said)).split(' ').map(Number);
  const cell = quick.client.execute(neighbour.waits);
  await system.until('the others are paused', async () => others.every(isStopped));
  assert.not.ok(isStopped(server!));
  assert.ok((await fetch(`http://127.0.0.1:${port}/`, { method: 'HEAD' })).ok);
  neighbour.open();
  await cell.done;
  await system.until('all continue', async () => !others.some(isStopped));
  end.open();
  assert.is((await training.done)['status'], 'ok');
});

live('a suspended cell survives a gateway crash and finishes under the next gateway', async () => {
  const { training, pids, end, neighbour } = await suspended();
  system.kill((await system.status()).gateway.pid);
  await system.start(['gateway', '--port', new URL(system.url).port]);
  const isAdopted = async () => /suspended/.test((await system.kernel(long.id)).queue[0]!.reason);
  await system.untilAvailable('the next gateway knows it', isAdopted);
  assert.ok(isStopped(pids[0]!));
  neighbour.open();
  end.open();
  const client = await system.client(long.id);
  assert.is((await client.follow(training.msgId).done)['status'], 'ok');
  assert.is((await client.run('print(runs)')).text.trim(), '1');
});

live('a cell after a crash of the only agent loses none of its outputs', async () => {
  const { client } = await system.notebook();
  const lost = client.execute("import time; print('old', flush=True); time.sleep(600)");
  await system.until('it has printed', async () => textOf(lost.outputs).includes('old'));
  system.kill((await system.status()).hosts[0]!.pid);
  system.spawn(['agent', '--host', 'h1', '--data', system.data]);
  assert.is((await lost.done)['status'], 'error');
  assert.match((await client.run("print('new', 6 * 7)")).text, 'new 42');
});

test.run();
