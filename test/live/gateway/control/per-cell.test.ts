// time-limit: 120 s

import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import { batchFcfsPolicy } from '../../../../core/policies/batch-fcfs.ts';
import { lcpPolicy } from '../../../../core/policies/lcp.ts';
import type { Policy } from '../../../../core/policies/policy.ts';
import type { LiveKernel } from '../../../../live/gateway/control/kernels/kernel.ts';
import type { GatewayLimits } from '../../../../live/gateway/limits.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  newControlPlane,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';
import type { FakeMember } from './fake-group.ts';

const test = virtualSuite('per-cell kernels');
let kit: Kit;

function start(policy: Policy, hosts = 3, limits: Partial<GatewayLimits> = {}): void {
  kit = startKit({ policy, hosts, limits, config: { maxAttempts: 2 } });
}
test.after.each(() => stopKit(kit));

interface Notebook {
  kernel: string;
  client: Client;
  live: LiveKernel;
}

async function notebook(session = 's'): Promise<Notebook> {
  await kit.controlPlane.recovery.done;
  const kernel = await create(kit);
  const client = new Client(session).attach(kit.controlPlane, kernel);
  return { kernel, client, live: kit.controlPlane.table.get(kernel)! };
}

function hostOf(live: LiveKernel): string {
  return [...live.members.values()].map(({ host }) => host).join();
}

function asked(t: string): number {
  return kit.agents.requests.filter((request) => request.t === t).length;
}

async function isAtRest({ kernel, live }: Notebook): Promise<void> {
  const group = (): string[] =>
    [...kit.agents.groups.get(kernel)!.members.values()].map(({ process }) => process);
  await until(() => group().join() === 'resting', 'its process has ended');
  assert.is(live.servingReplica(), undefined);
}

function memberOf(kernel: string): FakeMember | undefined {
  return [...kit.agents.groups.get(kernel)!.members.values()][0];
}

/** Sends a cell, and waits until a process is on its way for it. */
async function comes(kernel: string, client: Client): Promise<string> {
  kit.agents.startMs = 200;
  const id = client.run('print 1');
  await until(() => memberOf(kernel)?.process === 'starting', 'its process comes');
  return id;
}

async function loseHost(live: LiveKernel): Promise<string> {
  const host = hostOf(live);
  kit.agents.kill(host);
  await until(() => !kit.controlPlane.hosts.isUp(host), 'it is lost');
  return host;
}

async function startAgain(policy: Policy): Promise<void> {
  kit.controlPlane.close();
  kit.controlPlane = newControlPlane(kit.agents, {}, {}, undefined, undefined, policy);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
}

for (const policy of [batchFcfsPolicy, lcpPolicy] as Policy[]) {
  const { name } = policy;

  test(`${name}: cells on any host, one count, one reply each`, async () => {
    start(policy, 4);
    const { client, live } = await notebook();
    const hosts = new Set<string>();
    for (let count = 1; count <= 8; count++) {
      const id = client.run('print 2');
      assert.is((await client.reply(id))['execution_count'], count);
      assert.is(client.text(id), '0\n1\n');
      assert.is(client.of(id, 'execute_reply').length, 1);
      hosts.add(hostOf(live));
    }
    assert.equal([...kit.agents.runs.values()], Array(8).fill(1));
    if (name === 'batch-fcfs') assert.ok(hosts.size > 1, 'it was on several hosts');
    else assert.is(hosts.size, 1);
    kit.controlPlane.loop.core.check();
  });

  test(`${name}: what one user's kernel says of itself is not told to another user`, async () => {
    start(policy);
    const { client, live } = await notebook();
    live.mutable.life.meta = { ...live.meta, userId: 'ben' };
    await client.reply(client.run('print 1'));
    await until(() => live.routing.info !== undefined, 'its process has told what it is');
    const other = (await notebook('other')).client;
    const info = await other.reply(other.ask('kernel_info_request', {}), 'kernel_info_reply');
    assert.is(info['implementation'], 'ipython');
  });

  test(`${name}: kernel_info and the like before the first cell`, async () => {
    start(policy);
    const { client, live } = await notebook();
    assert.is(live.state, 'idle');
    const info = await client.reply(client.ask('kernel_info_request', {}), 'kernel_info_reply');
    assert.is((info['language_info'] as { name: string }).name, 'python');
    assert.is(info['protocol_version'], '5.3');
    const about = { code: 'pri', cursor_pos: 3 };
    const complete = client.ask('complete_request', about);
    assert.equal((await client.reply(complete, 'complete_reply'))['matches'], []);
    assert.equal(
      client.of(complete, 'status').map(({ execution_state: state }) => state),
      ['busy', 'idle'],
    );
    const debug = client.ask('debug_request', {}, {}, 'control');
    assert.is((await client.reply(debug, 'debug_reply'))['status'], 'error');
    const interrupt = client.ask('interrupt_request', {}, {}, 'control');
    assert.is((await client.reply(interrupt, 'interrupt_reply'))['status'], 'ok');
    assert.is(kit.agents.groups.size, 0);
  });

  test(`${name}: the reply waits until what the cell did is in the store`, async () => {
    start(policy);
    const { kernel, client } = await notebook();
    kit.agents.saveMs = 300;
    const id = client.run('print 1');
    await until(() => asked('save-replica') === 1, 'it is being saved');
    assert.is(client.of(id, 'execute_reply').length, 0);
    assert.is(kit.agents.saved.has(kernel), false);
    await client.reply(id);
    assert.is(kit.agents.saved.has(kernel), true);
  });

  test(`${name}: a store that takes nothing: the reply leaves with a notice`, async () => {
    start(policy, 3, { saveMs: 50 });
    const { client } = await notebook();
    kit.agents.storeSays = new NbosError('store-unreachable', 'shelf: nobody there');
    const id = client.run('print 1');
    assert.is((await client.reply(id))['status'], 'ok');
    assert.match(client.text(id), /is on h\d only, and lost with it: .*nobody there/);
    kit.agents.storeSays = undefined;
    assert.is((await client.reply(client.run('print 1')))['execution_count'], 2);
  });

  test(`${name}: a host is lost while a cell runs: that ends, the next one runs elsewhere`, async () => {
    start(policy);
    const { client, live } = await notebook();
    await client.reply(client.run('print 1'));
    const id = client.run('hang');
    await until(() => live.running !== undefined, 'it runs');
    const behind = client.run('print 1', {}, { stop_on_error: false });
    const lost = await loseHost(live);
    assert.is((await client.reply(id))['ename'], 'ExecutorLost');
    await client.reply(behind);
    assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
    assert.is.not(hostOf(live), lost);
    kit.agents.hello(lost);
    await until(() => kit.controlPlane.hosts.isUp(lost), 'it is back');
    assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  });

  test(`${name}: a host is lost at rest: on from the store; back before that: from its log`, async () => {
    start(policy, 1);
    const { client, live } = await notebook();
    await client.reply(client.run('print 1'));
    const lost = await loseHost(live);
    const waiting = client.run('print 1');
    const second = client.run('print 1');
    await kit.controlPlane.kernels.interrupt(live.id);
    assert.is((await client.reply(waiting))['ename'], 'KeyboardInterrupt');
    assert.is((await client.reply(second))['status'], 'aborted');
    kit.agents.hello(lost);
    assert.is((await client.reply(client.run('print 1')))['execution_count'], 2);
    assert.is(asked('restore-replica'), 0);
  });

  test(`${name}: the gateway starts again: at rest, with cells that wait, with one that runs`, async () => {
    start(policy);
    const coreState = [await notebook('a'), await notebook('b'), await notebook('c')];
    for (const { client } of coreState) await client.reply(client.run('print 1'));
    const [resting, running, waiting] = coreState as [Notebook, Notebook, Notebook];
    const runs = running.client.run('hang');
    const first = waiting.client.run('hang');
    await until(() => running.live.running !== undefined, 'it runs');
    await until(() => waiting.live.running !== undefined, 'it runs');
    const behind = waiting.client.run('print 1', {}, { stop_on_error: false });
    await until(
      () => [...waiting.live.cells.values()].every(({ state }) => state !== 'received'),
      'taken',
    );
    await startAgain(policy);
    for (const book of coreState) {
      book.client.attach(kit.controlPlane, book.kernel);
      book.live = kit.controlPlane.table.get(book.kernel)!;
    }
    kit.controlPlane.loop.core.check();
    assert.is(kit.controlPlane.loop.core.state.totals.running, 2);
    await kit.controlPlane.kernels.interrupt(running.kernel);
    await running.client.reply(runs);
    await kit.controlPlane.kernels.interrupt(waiting.kernel);
    await waiting.client.reply(first);
    await waiting.client.reply(behind);
    for (const { client } of [resting, running, waiting]) {
      const reply = await client.reply(client.run('print 1'));
      assert.is(reply['status'], 'ok');
    }
    kit.controlPlane.loop.core.check();
    for (const count of kit.agents.runs.values()) assert.is(count, 1);
  });

  test(`${name}: restart before the first cell, at rest, and while a cell runs`, async () => {
    start(policy);
    const { kernel, client, live } = await notebook();
    await kit.controlPlane.kernels.restart(kernel);
    await client.reply(client.run('print 1'));
    await kit.controlPlane.kernels.restart(kernel);
    assert.is((await client.reply(client.run('print 1')))['execution_count'], 1);
    const id = client.run('hang');
    await until(() => live.running !== undefined, 'it runs');
    await kit.controlPlane.kernels.restart(kernel);
    assert.is((await client.reply(id))['status'], 'aborted');
    const reply = await client.reply(client.run('print 1'));
    assert.equal([reply['status'], reply['execution_count']], ['ok', 1]);
    kit.controlPlane.loop.core.check();
  });

  test(`${name}: a shutdown removes its log, at rest and while a cell runs`, async () => {
    start(policy);
    for (const code of ['print 1', 'hang']) {
      const { kernel, client, live } = await notebook(code);
      const id = client.run(code);
      if (code === 'hang') await until(() => live.running !== undefined, 'it runs');
      else await client.reply(id);
      await kit.controlPlane.kernels.remove(kernel);
      const { groups } = kit.agents;
      await until(() => groups.get(kernel)!.members.size === 0, 'nothing is left of it');
      const said = kit.agents.requests.findLast(({ t }) => t === 'stop-replica');
      assert.is(said?.t === 'stop-replica' && said.closed, true);
    }
    kit.controlPlane.loop.core.check();
  });

  test(`${name}: a kernel of a policy of the other kind is left where it is`, async () => {
    start(policy);
    const { kernel, client } = await notebook();
    await client.reply(client.run('print 1'));
    kit.controlPlane.close();
    kit.controlPlane = newControlPlane(kit.agents);
    kit.agents.connect(kit.controlPlane);
    await kit.controlPlane.recovery.done;
    assert.is(kit.controlPlane.table.get(kernel), undefined);
    await startAgain(policy);
    client.attach(kit.controlPlane, kernel);
    assert.is((await client.reply(client.run('print 1')))['execution_count'], 2);
  });
}

test('batch-fcfs: there is no process between cells', async () => {
  start(batchFcfsPolicy);
  const book = await notebook();
  for (let cell = 0; cell < 3; cell++) {
    await book.client.reply(book.client.run('print 1'));
    await isAtRest(book);
  }
  assert.is(kit.controlPlane.loop.core.state.containers.size, 0);
});

test('a failed restore rejects the cell with the error of the store, and the next cell runs', async () => {
  start(batchFcfsPolicy, 2, { saveMs: 20 });
  const { client, live } = await notebook();
  await client.reply(client.run('print 1'));
  const lost = await loseHost(live);
  kit.agents.storeSays = new NbosError('store-denied', 'shelf: not for you');
  const reply = await client.reply(client.run('print 1'));
  assert.match(String(reply['evalue']), /store-denied: shelf: not for you/);
  kit.agents.storeSays = undefined;
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  assert.is.not(hostOf(live), lost);
});

test('a cell is rejected if its process starts on no host, and the next cell runs', async () => {
  start(batchFcfsPolicy, 2);
  for (const host of kit.agents.hosts) kit.agents.broken.add(host);
  const { client } = await notebook();
  const reply = await client.reply(client.run('print 1'));
  assert.match(String(reply['evalue']), /no module named ipykernel/);
  kit.agents.broken.clear();
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

test('lcp: the process stays for the next cell, and goes when another kernel needs its container', async () => {
  start(lcpPolicy, 1);
  const first = await notebook('a');
  await first.client.reply(first.client.run('print 1'));
  await first.client.reply(first.client.run('print 1'));
  assert.is(asked('start-replica'), 1);
  assert.is(asked('rest-replica'), 0);
  const others = [await notebook('b'), await notebook('c')];
  for (const { client } of others) await client.reply(client.run('print 1'));
  await isAtRest(first);
  assert.is((await first.client.reply(first.client.run('print 1')))['execution_count'], 3);
  kit.controlPlane.loop.core.check();
});

test('lcp: a kernel keeps its execution count when it moves to another host and back', async () => {
  start(lcpPolicy, 2);
  const { client, live } = await notebook();
  await client.reply(client.run('print 1'));
  const home = hostOf(live);
  // All GPUs of its host are taken, for a while.
  const others: Notebook[] = [];
  for (const session of ['b', 'c', 'd', 'e']) others.push(await notebook(session));
  for (const other of others) other.client.run('hang');
  await until(() => others.filter(({ live: each }) => each.running).length === 4, 'all run');
  const id = client.run('print 1');
  await kit.controlPlane.kernels.interrupt(
    others.find((each) => hostOf(each.live) !== home)!.kernel,
  );
  await client.reply(id);
  assert.is.not(hostOf(live), home);
  for (const { kernel, live: each } of others)
    if (each.running !== undefined) await kit.controlPlane.kernels.interrupt(kernel);
  assert.is((await client.reply(client.run('print 1')))['execution_count'], 3);
  kit.controlPlane.loop.core.check();
});

test('lcp: a process that has died between cells is started again', async () => {
  start(lcpPolicy, 1);
  const { kernel, client } = await notebook();
  await client.reply(client.run('print 1'));
  kit.agents.die(kernel);
  const reply = await client.reply(client.run('print 1'));
  assert.equal([reply['status'], reply['execution_count']], ['ok', 2]);
});

test('a cell is placed again if its agent restarts while the process is starting', async () => {
  start(lcpPolicy, 1);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  const others = [await notebook('b'), await notebook('c')];
  for (const other of others) await other.client.reply(other.client.run('print 1'));
  const id = await comes(kernel, client);
  // Sooner than anybody misses it.
  const host = hostOf(live);
  kit.agents.kill(host);
  kit.agents.hello(host);
  const reply = await client.reply(id);
  assert.is(reply['status'], 'ok', JSON.stringify(reply));
});

test('a cell is placed again if its process silently ends before the cell starts', async () => {
  start(batchFcfsPolicy, 1);
  const { kernel, client } = await notebook();
  await client.reply(client.run('print 1'));
  const id = await comes(kernel, client);
  // As a gateway before this one may have asked for, in a request that was long on its way.
  memberOf(kernel)!.process = 'resting';
  const reply = await client.reply(id);
  assert.is(reply['status'], 'ok', JSON.stringify(reply));
});

test('lcp: cells keep their order if the host is lost while their process is starting', async () => {
  start(lcpPolicy);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  const others = [await notebook('b'), await notebook('c')];
  for (const other of others) await other.client.reply(other.client.run('print 1'));
  const first = await comes(kernel, client);
  const second = client.run('print 1');
  await loseHost(live);
  assert.is((await client.reply(second))['execution_count'], 3);
  assert.is((await client.reply(first))['execution_count'], 2);
});

test('a replica that an earlier gateway restored on another host is stopped', async () => {
  start(batchFcfsPolicy, 2);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  const other = kit.agents.hosts.find((host) => host !== hostOf(live))!;
  const beginning = { beyond: live.cellQueue.appliedIndex, after: 0, empty: false, waiting: [] };
  const request = { t: 'restore-replica' as const, pooled: '', meta: live.meta, member: 99 };
  await kit.agents.request(other, { ...request, ...beginning });
  await until(() => {
    const { requests } = kit.agents;
    return requests.some((each) => each.t === 'stop-replica' && each.member === 99);
  }, 'it is told to go');
  assert.is((await client.reply(client.run('print 1')))['execution_count'], 2);
  assert.is(kit.controlPlane.table.get(kernel), live);
});

test.run();
