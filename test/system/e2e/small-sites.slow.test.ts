import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { NO_POOL, System } from './system.ts';

/** A gateway and hosts that join it, as separate services without a store. */
async function siteOf(folder: string, system: System, hosts: readonly string[]) {
  const work = mkdtempSync(join(folder, 'work-'));
  // A gateway that root starts becomes another user.
  for (const each of [folder, work]) chmodSync(each, 0o777);
  const link = `127.0.0.1:${await findFreePort()}`;
  const services = new Map<string, ChildProcess>();
  const site = {
    system,
    work,
    services,
    gateway: async (): Promise<void> => {
      const words = ['gateway', '--port', '0', '--listen', link, '--hosts', `${hosts.length}`];
      services.set('gateway', await system.start([...words, '--workspace', work, ...NO_POOL]));
    },
    agent: (id: string): void => {
      const own = ['--host', id, '--data', join(folder, id), '--keys', join(folder, 'agents.keys')];
      services.set(
        id,
        system.spawn(['agent', '--join', link, ...own, '--workspace', work, '--trust-network']),
      );
    },
    kill: async (name: string): Promise<void> => {
      services.get(name)!.kill('SIGKILL');
      await once(services.get(name)!, 'exit');
    },
    allUp: () =>
      system.untilAvailable(
        'all hosts are up',
        async () => (await system.status()).hosts.filter(({ up }) => up).length === hosts.length,
      ),
    waits: (id: string) =>
      system.untilAvailable('the kernel waits', async () => (await system.kernel(id)).waitsForHost),
    open: async (path: string, source = '1') => {
      writeFileSync(join(work, path), JSON.stringify({ cells: [{ source }] }));
      const body = JSON.stringify({ path });
      const { id } = await system.json<{ id: string }>('/api/kernels', { method: 'POST', body });
      return { id, client: await system.client(id) };
    },
  };
  await system.nbos(['keys', '--data', system.data, '--out', folder]);
  await site.gateway();
  for (const id of hosts) site.agent(id);
  await site.allUp();
  return site;
}

const awaiting = (file: string): string =>
  `import os, time\nprint('awaits ${file}', flush=True)\nwhile not os.path.exists('${file}'): time.sleep(0.05)`;

type Site = Awaited<ReturnType<typeof siteOf>>;

function onSite(name: string, hosts: string[], body: (site: Site) => Promise<void>): void {
  testWithPart(test, missingKernel, name, async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-small-'));
    const system = System.on(join(folder, 'gateway'));
    try {
      await body(await siteOf(folder, system, hosts));
    } finally {
      await system.stop();
      rmSync(folder, { recursive: true, force: true });
    }
  });
}

onSite(
  'two hosts: an absence erases nothing, even if the kernel went on',
  ['h1', 'h2'],
  async (site) => {
    const { system } = site;
    const { id, client: first } = await site.open('a.ipynb');
    for (const code of ['result = bytearray(1_000_000)', '%keep base', 'result = bytes(500_000)'])
      await first.run(code);
    const { host } = (await system.kernel(id)).replicas[0]!;
    await site.kill(host);
    await site.waits(id);
    await site.kill('gateway');
    await site.gateway();
    await site.waits(id);
    const client = await system.client(id);
    assert.match((await system.nbos(['status'])).stdout, `waits: ${host} has the only`);
    site.agent(host);
    assert.match((await client.run('print(len(result))')).text, /^500000$/m);

    await site.kill(host);
    await site.waits(id);
    await system.json(`/api/kernels/${id}/restart`, { method: 'POST' });
    assert.is((await client.run('print("result" in globals())')).text, 'False\n');
    site.agent(host);
    await system.until('the old log is a kernel', async () => (await system.status()).kernels[1]);
    const name = `a-from-${host}.ipynb`;
    assert.match((await client.run('pass')).text, `copy this notebook to ${name}`);
    const { client: kept } = await site.open(name);
    assert.match((await kept.run('print(len(result))')).text, /^500000$/m);
    await kept.run('%undo base');
    assert.match((await kept.run('print(len(result))')).text, /^1000000$/m);
  },
);

onSite(
  'two hosts: neither a drain nor a restart by the relay erases a value',
  ['h1', 'h2'],
  async (site) => {
    const { system, work } = site;
    const { id, client } = await site.open('a.ipynb');
    const cell = client.execute(`${awaiting('go')}\nresult, rest = 7, (n for n in range(3))`);
    await client.printed('awaits go');
    const { host } = (await system.kernel(id)).replicas[0]!;
    const stateOfHost = async () =>
      (await system.status()).hosts.find((each) => each.id === host)!.state;
    const drain = () => system.nbos(['hosts', 'drain', host, '--wait', '1h']);
    const draining = drain();
    await system.until('the drain has begun', async () => (await stateOfHost()) === 'draining');
    writeFileSync(join(work, 'go'), '');
    await cell.done;
    assert.match((await draining).stderr, /would lose work: .*a\.ipynb/);
    assert.match((await client.run('print(next(rest))')).text, /^0$/m);
    await system.nbos(['hosts', 'enable', host]);
    assert.match((await drain()).stderr, `draining ${host} would lose work`);
    assert.is(await stateOfHost(), 'up');

    await site.kill(host);
    await site.waits(id);
    await system.fetch(`/api/kernels/${id}?final=1&successor=next`, { method: 'DELETE' });
    const { client: empty } = await site.open('a.ipynb');
    assert.is((await empty.run('print("result" in globals())')).text, 'False\n');
    site.agent(host);
    await system.until('the old log is a kernel', async () => (await system.status()).kernels[1]);
    const { client: kept } = await site.open(`a-from-${host}.ipynb`, '');
    const { text } = await kept.run('print(result)');
    assert.match(text, '`rest` could not be saved whole (generator');
    assert.match(text, /^7$/m);
  },
);

onSite(
  'one host: a cell outlives a stall, and Run All stops after a reboot',
  ['h1'],
  async (site) => {
    const { system, work } = site;
    const { id, client } = await site.open('a.ipynb');
    const stalled = client.execute(awaiting('go'));
    await client.printed('awaits go');
    site.services.get('h1')!.kill('SIGSTOP');
    await site.waits(id).finally(() => site.services.get('h1')!.kill('SIGCONT'));
    await site.allUp();
    writeFileSync(join(work, 'go'), '');
    assert.is((await stalled.done)['status'], 'ok');

    const codes = [awaiting('never'), "open('best.pt', 'w').close()"];
    const cells = codes.map((code) => client.execute(code));
    const ended = Promise.allSettled(cells.map(({ done }) => done));
    await client.printed('awaits never');
    await system.until(
      'both are accepted',
      async () => (await system.kernel(id)).queue[1]?.isAccepted,
    );
    await site.kill('gateway');
    await site.kill('h1');
    await ended;
    site.agent('h1');
    await site.gateway();
    // The queue also looks empty while the host reads its log, so wait for the cells' replies.
    await system.untilAvailable('the kernel is listed', () => system.kernel(id));
    const back = await system.client(id, { session: client.session });
    const again = cells.map(({ msgId }, at) => back.execute(codes[at]!, { msgId }).done);
    const statuses = (await Promise.all(again)).map(({ status }) => status);
    assert.equal(statuses, ['error', 'aborted']);
    assert.not(existsSync(join(work, 'best.pt')), 'the cell behind the failed one has run');
    assert.is((await (await system.client(id)).run('print(os.sep)')).text, '/\n');
  },
);

/** Counts in `steps` until it is interrupted, and then ends without an error, as trainers may. */
const TRAINING = `import time
try:
    steps = 7; print('trains', flush=True); time.sleep(600)
except KeyboardInterrupt: pass`;

for (const hosts of [['h1'], ['h1', 'h2', 'h3']])
  onSite(
    `a stop of ${hosts.join(', ')} keeps the progress of a running cell`,
    hosts,
    async (site) => {
      const { system, work, services } = site;
      const { id, client } = await site.open('a.ipynb');
      await client.run('steps = 0');
      await system.until(
        'each host has a replica',
        async () => (await system.kernel(id)).replicas.length === hosts.length,
      );
      const cells = [client.execute(TRAINING), client.execute("open('best.pt', 'w').close()")];
      const ended = Promise.allSettled(cells.map(({ done }) => done));
      await client.printed('trains');
      await system.until(
        'both are accepted',
        async () => (await system.kernel(id)).queue[1]?.isAccepted,
      );
      await site.kill('gateway');
      await ended;
      for (const host of hosts) services.get(host)!.kill('SIGTERM');
      await Promise.all(hosts.map((host) => once(services.get(host)!, 'exit')));
      for (const host of hosts) site.agent(host);
      await site.gateway();
      await site.allUp();
      await system.untilAvailable('the kernel is listed', () => system.kernel(id));
      const back = await system.client(id, { session: client.session });
      const [stopped, behind] = cells.map(({ msgId }) => back.follow(msgId));
      assert.is((await stopped!.done)['ename'], 'ServerStopped');
      const error = stopped!.outputs.findLast(({ header }) => header.msg_type === 'error');
      assert.is(error?.content['ename'], 'ServerStopped', 'the open page shows it under the cell');
      assert.is((await behind!.done)['status'], 'aborted');
      assert.not(existsSync(join(work, 'best.pt')), 'the cell behind the interrupted one has run');
      const again = await system.client(id);
      const { text } = await again.run('print(steps)');
      assert.match(text, /cell \[2\] did not finish, because its server was stopped.*\n7\n$/s);
      assert.is((await again.run('print(steps)')).text, '7\n');
    },
  );

test.run();
