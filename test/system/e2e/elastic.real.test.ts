// time-limit: 600 s
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { HostStatus } from '../../../live/protocol/api/admin-types.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { gateIn } from './gate.ts';
import { missingKernel } from './parts.ts';
import { isAlive, System } from './system.ts';

const test = suite<Record<string, never>>('elastic');
let system: System;

test.before(async () => {
  if (missingKernel === '')
    system = await System.up([
      ...['--hosts', '4', '--min-hosts', '2', '--gpus-per-host', '1'],
      ...['--set', 'scaleInHoldMs=3000', 'scaleInFactor=1'],
    ]);
});
test.after(async () => {
  if (missingKernel === '') assert.equal(await system.stop(), [], 'processes left behind');
});

function live(name: string, body: () => Promise<void>): void {
  testWithPart(test, missingKernel, name, body);
}

async function hostsIn(state: HostStatus['state']): Promise<string[]> {
  const { hosts } = await system.status();
  return hosts.filter((host) => host.state === state).map(({ id }) => id);
}

const GPU = { KERNEL_GPUS: '1' };

live('load brings idle hosts into use, and they are released when the load ends', async () => {
  assert.is((await hostsIn('up')).length, 2);
  assert.is((await hostsIn('idle')).length, 2);
  const state = [await system.notebook(GPU), await system.notebook(GPU)];
  assert.is((await hostsIn('up')).length, 3, 'as many hosts as replicas');
  for (const { client } of state) await client.run('kept = [1, 2]');
  state.push(await system.notebook(GPU), await system.notebook(GPU));
  const gate = gateIn(system.data);
  const cells = state.map(({ client }) => client.execute(`${gate.waits}\nmine = 7`));
  // Four cells of one GPU each, on hosts that have one each.
  await system.until('the fourth is up', async () => (await hostsIn('up')).length === 4);
  const ran = await system.until('a cell runs on each host', async () => {
    const { hosts } = await system.status();
    return hosts.every(({ gpusCommitted }) => gpusCommitted === 1);
  });
  assert.ok(ran);
  gate.open();
  for (const cell of cells) assert.is((await cell.done)['status'], 'ok');
  const idle = await system.until('one is put by', async () => (await hostsIn('idle'))[0], 60_000);
  const { kernels, hosts } = await system.status();
  assert.is(hosts.find(({ id }) => id === idle)!.replicas, 0);
  for (const kernel of kernels) {
    assert.is(kernel.replicas.length, 3);
    assert.not.ok(kernel.replicas.some(({ host }) => host === idle));
  }
  for (const [at, { client }] of state.entries())
    assert.is(
      (await client.run(`print(mine, ${at < 2 ? 'kept' : '0'})`)).text,
      at < 2 ? '7 [1, 2]\n' : '7 0\n',
    );
});

live('nbos hosts drain empties a host, which can then be put back into service', async () => {
  const { id, client } = await system.notebook();
  await client.run('there = 1');
  const { replicas } = await system.kernel(id);
  const { host } = replicas[0]!;
  const told = await system.nbos(['hosts', 'drain', host]);
  assert.is(told.status, 0, told.stderr);
  assert.match(told.stdout, 'draining');
  await system.until('it is empty', async () => (await hostsIn('drained'))[0] === host, 180_000);
  const now = await system.kernel(id);
  assert.not.ok(now.replicas.some((replica) => replica.host === host));
  assert.is((await client.run('print(there)')).text, '1\n');
  assert.match((await system.nbos(['hosts'])).stdout, `nbos hosts enable ${host}`);
  assert.is((await system.nbos(['hosts', 'enable', host])).status, 0);
  await system.until('it is in service', async () => !(await hostsIn('drained')).includes(host));
  const unknown = await system.nbos(['hosts', 'drain', 'h9']);
  assert.is(unknown.status, 1);
  assert.match(unknown.stderr, 'request-invalid: no host is called h9');
});

live('a provisioning script is called to start and stop agents as the load changes', async () => {
  const own = System.on(mkdtempSync(join(tmpdir(), 'nbos-test-')));
  const path = join(own.data, 'provision');
  const nbos = `${process.execPath} ${join(PROJECT_ROOT, 'dist/cli/main.js')}`;
  // As a machine's own service manager would: the agent outlives what started it.
  writeFileSync(
    path,
    `#!/bin/sh
cd ${own.data}
echo "$@" >> asked
case $1 in
up) setsid ${nbos} agent --host $2 --data ${own.data} > $2.log 2>&1 & echo $! > $2.pid;;
down) kill $(cat $2.pid);;
esac
`,
    { mode: 0o755 },
  );
  const asked = (): string[] => readFileSync(join(own.data, 'asked'), 'utf8').trim().split('\n');
  try {
    await own.start([
      ...['gateway', '--hosts', '2', '--min-hosts', '1', '--replicas', '1', '--gpus-per-host', '1'],
      ...['--provision-command', path, '--set', 'scaleInHoldMs=3000', '--port', '0'],
    ]);
    await own.untilAvailable(
      'the first host has reported',
      async () => (await own.fetch('/healthz')).ok,
    );
    const first = await own.notebook(GPU);
    assert.equal(asked(), ['up h1']);
    // Each cell holds the only GPU of a host, so no host can be released before the gate opens.
    const gate = gateIn(own.data);
    const cells = [first.client.execute(gate.waits)];
    const second = await own.notebook(GPU);
    cells.push(second.client.execute(`kept = 5\n${gate.waits}`));
    await own.until('a cell runs on each host', async () => {
      const { hosts } = await own.status();
      return hosts.filter(({ gpusCommitted }) => gpusCommitted === 1).length === 2;
    });
    // An idle host may have come and gone while the second notebook opened.
    const before = asked().length;
    assert.equal(asked().slice(0, 2), ['up h1', 'up h2']);
    gate.open();
    for (const cell of cells) assert.is((await cell.done)['status'], 'ok');
    await own.until('one host is ended', async () => asked().length > before, 60_000);
    assert.match(asked()[before]!, /^down h[12]$/);
    assert.is((await second.client.run('print(kept)')).text, '5\n');
    assert.is((await first.client.run('print(time.time() > 0)')).text, 'True\n');
    const ended = asked()[before]!.slice('down '.length);
    await own.until('its agent is gone', async () =>
      (await own.status()).hosts.some(({ id, state }) => id === ended && state === 'down'),
    );
  } finally {
    for (const id of ['h1', 'h2']) endAgent(join(own.data, `${id}.pid`));
    await own.stop();
  }
});

/** SIGTERM to a process that the program started, if it is there. */
function endAgent(file: string): void {
  if (!existsSync(file)) return;
  const pid = Number(readFileSync(file, 'utf8'));
  if (pid > 1 && isAlive(pid)) process.kill(pid, 'SIGTERM');
}

test.run();
