import * as assert from 'uvu/assert';
import type { LiveKernel } from '../../../../live/gateway/control/kernels/kernel.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import { Client, create, type Kit, pause, startKit, stopKit, until } from './control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
test.before.each(() => {
  kit = startKit();
});
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

function executorHost(kernel: string): string {
  const live = kit.controlPlane.table.get(kernel)!;
  return live.members.get(live.executor)!.host;
}

function hostsOf(kernel: LiveKernel): string[] {
  return [...kernel.members.values()].map(({ host }) => host).sort();
}

test('a kernel of another language that dies between cells says so at once, and below the next cell', async () => {
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  const kernel = kit.controlPlane.table.get(id)!;
  kernel.mutable.life.meta = { ...kernel.meta, language: 'bash' };
  await client.reply(client.run('print 1'));
  const states = (): unknown[] =>
    client.received
      .filter(({ type, parent }) => type === 'status' && parent === '')
      .map(({ content }) => content['execution_state']);
  kit.agents.die(id);
  await until(() => states().join() === 'restarting,idle', 'clients are told');
  const next = client.run('print 1');
  assert.is((await client.reply(next))['status'], 'ok');
  assert.match(client.text(next), /had died .* Its variables are lost/);
  const another = client.run('print 1');
  await client.reply(another);
  assert.not.match(client.text(another), /died/);
});

test("the executor's process dies mid-cell: an error reply, the next cell runs", async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  const id = client.run('hang');
  await until(() => kit.controlPlane.table.get(kernel)!.running !== undefined, 'it runs');
  kit.agents.die(kernel);
  const reply = await client.reply(id);
  assert.is(reply['status'], 'error');
  assert.is(reply['ename'], 'ExecutorDied');
  assert.is(client.of(id, 'error').length, 1);
  const next = await client.reply(client.run('print 1'));
  assert.is(next['status'], 'ok');
  assert.is(next['execution_count'], 3);
  assert.equal([...kit.agents.runs.values()], [1, 1, 1]);
});

test('the host is lost mid-cell: an error reply once its lease is over', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const id = client.run('hang');
  const behind = client.run('print 1');
  await until(() => kit.controlPlane.table.get(kernel)!.running !== undefined, 'it runs');
  const host = executorHost(kernel);
  Object.assign(kit.controlPlane.table.get(kernel)!.report, {
    unreplicated: [{ name: 'g', reason: 'generator' }],
  });
  kit.agents.kill(host);
  const reply = await client.reply(id);
  assert.is(reply['ename'], 'ExecutorLost');
  assert.match(String(reply['evalue']), /its last nbos\.save\(\)\. Lost with the process.*: g\.$/);
  assert.match(String(reply['evalue']), new RegExp(`${host} was lost`));
  assert.is((await client.reply(behind))['status'], 'aborted');
  assert.is((await client.reply(client.run('print 2')))['status'], 'ok');
  const live = kit.controlPlane.table.get(kernel)!;
  await until(() => live.members.size === 3 && !hostsOf(live).includes(host), 'a new replica');
});

test("a cell that comes just after the loss of an unverified kernel's host runs elsewhere", async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const live = kit.controlPlane.table.get(kernel)!;
  await until(() => [...live.members.values()].every(({ ready }) => ready), 'all are ready');
  await client.reply(client.run('print 1'));
  Object.assign(live.mutable.report, { verification: 'pending' });
  kit.controlPlane.moveEveryCell = true;
  kit.agents.kill(executorHost(kernel));
  const reply = await client.reply(client.run('print 1'));
  assert.is(reply['status'], 'ok', String(reply['evalue']));
});

test('all hosts are away while cells wait: these run in their order', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const live = kit.controlPlane.table.get(kernel)!;
  const id = client.run('hang', {}, { stop_on_error: false });
  const behind = [1, 2, 3].map(() => client.run('print 1', {}, { stop_on_error: false }));
  await until(() => live.running !== undefined, 'it runs');
  await until(() => [...live.members.values()].every(({ ready }) => ready), 'all are ready');
  for (const host of kit.agents.hosts) kit.agents.kill(host);
  await until(
    () => kit.agents.hosts.every((host) => !kit.controlPlane.hosts.isUp(host)),
    'all are lost',
  );
  for (const host of kit.agents.hosts) kit.agents.hello(host);
  assert.is((await client.reply(id))['status'], 'error');
  const replies = await Promise.all(behind.map((each) => client.reply(each)));
  assert.equal(
    replies.map((each) => [each['status'], each['execution_count']]),
    [2, 3, 4].map((count) => ['ok', count]),
  );
});

test('a host that returns with its log keeps its replica, and no new member is added', async () => {
  stopKit(kit);
  kit = startKit({ hosts: 3 });
  const kernel = await create(kit);
  const live = kit.controlPlane.table.get(kernel)!;
  await until(() => [...live.members.values()].every(({ ready }) => ready), 'all ready');
  const members = [...live.members.keys()];
  kit.agents.kill('h2');
  await until(() => !kit.controlPlane.hosts.isUp('h2'), 'h2 is lost');
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  kit.agents.groups.get(kernel)!.members.forEach((member) => {
    member.process = 'ready';
  });
  kit.agents.hello('h2');
  await until(() => kit.controlPlane.hosts.isUp('h2'), 'h2 is up');
  await until(() => [...live.members.values()].every(({ ready }) => ready), 'all ready again');
  assert.equal([...live.members.keys()], members);
  const session = kit.controlPlane.loop.core.state.sessions[live.session]!;
  assert.equal(
    session.replicas.map(({ state }) => state),
    ['ready', 'ready', 'ready'],
  );
});

test('a group returns to three replicas when a lost replica and its replacement both return', async () => {
  const kernel = await create(kit);
  const { addresses, members } = kit.agents.groups.get(kernel)!;
  const lost = [...addresses.values()][2]!;
  const free = kit.agents.hosts.find((host) => ![...addresses.values()].includes(host))!;
  for (const waits of [0, 5, 20, 60]) {
    kit.agents.cut(lost, true);
    await until(() => members.size === 4, 'another is started');
    await pause(waits);
    kit.agents.cut(free, true);
    await until(() => !kit.controlPlane.hosts.isUp(free), 'its host is lost too');
    for (const host of [lost, free]) {
      kit.agents.cut(host, false);
      kit.agents.hello(host);
      await pause(waits);
    }
    await until(() => members.size === 3 && addresses.size === 3, 'three are left');
    if (![...addresses.values()].includes(lost)) break;
  }
});

test('cells keep running when a new replica becomes leader before it is known to have joined', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  const group = kit.agents.groups.get(kernel)!;
  const [, , lost] = group.addresses.values();
  group.leadsNext = true;
  kit.agents.kill(lost!);
  await until(() => group.leader !== 0, 'another replica leads');
  const { members } = kit.controlPlane.table.get(kernel)!;
  const isWhole = (): boolean => members.size === 3 && [...members.values()].every((m) => m.joined);
  await until(() => isWhole() && group.addresses.size === 3, 'three are left');
  assert.is((await client.reply(client.run('print 2')))['status'], 'ok');
});

test('a host that was only disconnected counts as up again without a new hello', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  const host = executorHost(kernel);
  kit.agents.cut(host, true);
  await until(() => !kit.controlPlane.hosts.isUp(host), 'it counts as lost');
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  kit.agents.cut(host, false);
  await until(() => kit.controlPlane.hosts.isUp(host), 'it is back');
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

test('a cell that ended although its host is not heard any more keeps its result', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const id = client.run('hang');
  await until(() => kit.controlPlane.table.get(kernel)!.running !== undefined, 'it runs');
  kit.agents.cut(executorHost(kernel), true);
  kit.agents.end(kernel);
  const reply = await client.reply(id);
  assert.is(reply['status'], 'ok');
  await pause(300);
  assert.is(client.of(id, 'execute_reply').length, 1);
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

test('when all hosts of a kernel are busy, one replica migrates and the cell runs there', async () => {
  const kernel = await create(kit, { KERNEL_GPUS: '2' });
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  const live = kit.controlPlane.table.get(kernel)!;
  const before = hostsOf(live);
  const others = await Promise.all(
    Array.from({ length: 4 }, () => create(kit, { KERNEL_GPUS: '2' })),
  );
  const clients = others.map((id, index) => new Client(`o${index}`).attach(kit.controlPlane, id));
  // Three cells take the hosts of the kernel, as far as core places them there.
  for (const each of clients) each.run('hang');
  await until(
    () => others.every((other) => kit.controlPlane.table.get(other)!.running !== undefined),
    'all four hosts are busy',
  );
  const id = client.run('print 1');
  const free = others.find((other) => !before.includes(executorHost(other)))!;
  await kit.controlPlane.kernels.interrupt(free);
  assert.is((await client.reply(id))['status'], 'ok');
  assert.is(kit.controlPlane.loop.core.state.totals.migrations, 1);
  assert.not.equal(hostsOf(live), before);
  await until(() => live.members.size === 3, 'the old one is gone');
  assert.is(kit.agents.groups.get(kernel)!.members.size, 3);
});

test('moveEveryCell runs each cell on a different replica than the one before', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const live = kit.controlPlane.table.get(kernel)!;
  await until(() => [...live.members.values()].every(({ ready }) => ready), 'all ready');
  kit.controlPlane.moveEveryCell = true;
  const executors: number[] = [];
  for (let cell = 0; cell < 10; cell++) {
    const id = client.run('print 2');
    assert.is((await client.reply(id))['execution_count'], cell + 1);
    assert.is(client.text(id), '0\n1\n');
    executors.push(live.executor);
  }
  for (let cell = 1; cell < 10; cell++) assert.is.not(executors[cell], executors[cell - 1]);
});

test('replicas are placed on other hosts when processes fail to start on one host', async () => {
  kit.agents.broken.add('h1');
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  const live = kit.controlPlane.table.get(kernel)!;
  await until(() => [...live.members.values()].filter(({ ready }) => ready).length === 3, 'three');
  assert.not.ok(hostsOf(live).includes('h1'));
});

test.run();
