import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { System } from '../e2e/system.ts';

/** An agent that is asked to end, as when a node is drained or an update replaces a pod. */
const test = suite('hand-over');
const HOSTS = ['h1', 'h2', 'h3', 'h4'];
const HAND_OVER_MS = 600_000;

async function startHosts(system: System, folder: string) {
  const link = `127.0.0.1:${await findFreePort()}`;
  const workspace = join(folder, 'work');
  mkdirSync(workspace);
  const made = await system.nbos(['keys', '--data', system.data, '--out', folder]);
  assert.is(made.status, 0, made.stderr);
  const place = ['--workspace', workspace];
  await system.start(['gateway', '--listen', link, '--hosts', '4', ...place]);
  const agent = (id: string): ChildProcess =>
    system.spawn([
      ...['agent', '--host', id, '--join', `tcp://${link}`, '--keys', join(folder, 'agents.keys')],
      ...['--data', join(folder, id), '--trust-network', ...place],
      ...['--set', `handOverMs=${HAND_OVER_MS}`],
    ]);
  return { agent, agents: new Map(HOSTS.map((id) => [id, agent(id)])) };
}

testWithPart(
  test,
  missingKernel,
  'an agent that is asked to end lets its cell finish and its kernels move; then it may return',
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-hand-over-'));
    const system = System.on(join(folder, 'gateway'));
    const stateOf = async (id: string) =>
      (await system.status()).hosts.find((host) => host.id === id)?.state;
    try {
      const { agent, agents } = await startHosts(system, folder);
      for (const id of HOSTS)
        await system.until(`${id} is up`, async () => (await stateOf(id)) === 'up');
      const { id, client } = await system.notebook();
      const hostsOf = async () => (await system.kernel(id)).replicas.map(({ host }) => host);
      await client.run('kept = [1]');
      await system.until('three replicas', async () => (await hostsOf()).length === 3);
      const { executor, replicas } = await system.kernel(id);
      const { host } = replicas.find((replica) => replica.id === executor)!;
      const running = client.execute('import time\nprint("begun")\ntime.sleep(3)\nkept.append(2)');
      await client.printed('begun\n');

      const leaving = agents.get(host)!;
      leaving.kill('SIGTERM');
      assert.is((await running.done)['status'], 'ok');
      const [code] = leaving.exitCode === null ? await once(leaving, 'exit') : [leaving.exitCode];
      assert.is(code, 0);
      const others = await hostsOf();
      assert.is(others.length, 3);
      assert.not.ok(others.includes(host), `${others} without ${host}`);
      assert.is((await client.run('print(kept)')).text, '[1, 2]\n');

      agent(host);
      await system.until(`${host} is in use again`, async () => (await stateOf(host)) === 'up');
    } finally {
      await system.stop();
      rmSync(folder, { recursive: true, force: true });
    }
  },
);

testWithPart(
  test,
  missingKernel,
  'when all agents are asked to end, a training is saved before its standbys have gone',
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-hand-over-'));
    const system = System.on(join(folder, 'gateway'));
    const allAre = (state: string) =>
      system.until(`all hosts are ${state}`, async () => {
        const { hosts } = await system.status();
        return hosts.filter((host) => host.state === state).length === HOSTS.length;
      });
    try {
      const { agent, agents } = await startHosts(system, folder);
      await allAre('up');
      const { id, client } = await system.notebook();
      await client.run('import time');
      await system.until(
        'three replicas',
        async () => (await system.kernel(id)).replicas.length === 3,
      );
      client.execute('steps = 7; print("trains", flush=True); time.sleep(3600)').done.catch(String);
      await client.printed('trains');

      for (const each of agents.values()) each.kill('SIGTERM');
      await Promise.all(agents.values().map((each) => once(each, 'exit')));
      for (const host of HOSTS) agent(host);
      await allAre('up');
      const { text } = await (await system.client(id)).run('print(steps)');
      assert.match(text, /did not finish, because its server was stopped.*\n7\n$/s);
    } finally {
      await system.stop();
      rmSync(folder, { recursive: true, force: true });
    }
  },
);

test.run();
