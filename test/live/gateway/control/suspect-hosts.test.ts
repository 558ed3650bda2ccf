import * as assert from 'uvu/assert';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  newControlPlane,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
test.after.each(() => stopKit(kit));

/** Host of the replica that runs the kernel's cell. */
function executorOf({ controlPlane }: Kit, id: string): string {
  const kernel = controlPlane.table.get(id)!;
  return kernel.members.get(kernel.running?.executor ?? -1)?.host ?? '';
}

const GRACE_PERIOD = { patienceLeastMs: 300, outageWaitMs: 1_500 };

test('a suspect host that returns within the grace period keeps its running cell', async () => {
  kit = startKit({ limits: GRACE_PERIOD });
  const id = await create(kit);
  const client = new Client('a').attach(kit.controlPlane, id);
  const cell = client.run('hang');
  await until(() => executorOf(kit, id) !== '', 'the cell runs');
  const host = executorOf(kit, id);
  kit.agents.cut(host, true);
  await until(() => kit.controlPlane.hosts.get(host)!.isSuspect, 'suspect');
  assert.ok(
    kit.controlPlane.loop.core.state.hosts[kit.controlPlane.hosts.get(host)!.number]!.isSuspect,
  );
  await pause(50);
  kit.agents.cut(host, false);
  await until(() => !kit.controlPlane.hosts.get(host)!.isSuspect, 'heard again');
  assert.is(executorOf(kit, id), host);
  kit.agents.end(id);
  assert.is((await client.reply(cell))['status'], 'ok');
  assert.is(kit.controlPlane.loop.core.state.totals.hostsLost, 0);
});

test('a running cell is waited for; the others on its host are not kept waiting', async () => {
  kit = startKit({ hosts: 3, limits: GRACE_PERIOD });
  const [long, short] = [await create(kit), await create(kit)];
  const [slow, quick] = [
    new Client('a').attach(kit.controlPlane, long),
    new Client('b').attach(kit.controlPlane, short),
  ];
  const first = slow.run('hang');
  await until(() => executorOf(kit, long) !== '', 'the long cell runs');
  const host = executorOf(kit, long);
  await pause(1_500);
  const isThere = (): boolean =>
    [...kit.controlPlane.table.get(short)!.members.values()].some((each) => each.host === host);
  assert.ok(isThere(), 'both kernels have a replica there');
  kit.agents.cut(host, true);
  const goesOn = (): boolean =>
    [...kit.controlPlane.table.get(short)!.members.values()].every(
      (each) => each.host !== host || each.givenUp,
    );
  await until(goesOn, 'the other kernel goes on without the host');
  assert.is((await quick.reply(quick.run('print 1')))['status'], 'ok');
  assert.is(executorOf(kit, long), host, 'the long cell is waited for still');
  kit.agents.cut(host, false);
  await until(() => !kit.controlPlane.hosts.get(host)!.isSuspect, 'heard again');
  kit.agents.end(long);
  assert.is((await slow.reply(first))['status'], 'ok');
  assert.is(kit.controlPlane.loop.core.state.totals.hostsLost, 0);
});

test('a silent host is given up once nothing on it is worth waiting for', async () => {
  kit = startKit({ limits: GRACE_PERIOD });
  const id = await create(kit);
  const client = new Client('a').attach(kit.controlPlane, id);
  const cell = client.run('hang');
  await until(() => executorOf(kit, id) !== '', 'the cell runs');
  const host = executorOf(kit, id);
  kit.agents.kill(host);
  const reply = await client.reply(cell);
  assert.is(reply['status'], 'error');
  assert.is(reply['ename'], 'ExecutorLost');
  await until(() => !kit.controlPlane.hosts.isUp(host), 'lost');
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

for (const hosts of [3, 4])
  test(`a new gateway of ${hosts} hosts is patient with a host that is silent at its start`, async () => {
    kit = startKit({ hosts, limits: { patienceLeastMs: 60_000 } });
    const id = await create(kit);
    const cell = new Client('a').attach(kit.controlPlane, id).run('hang');
    await until(() => kit.agents.runs.size === 1 && executorOf(kit, id) !== '', 'the cell runs');
    const host = executorOf(kit, id);
    kit.agents.cut(host, true);
    kit.controlPlane.close();
    kit.controlPlane = newControlPlane(kit.agents, {}, { patienceLeastMs: 60_000 });
    kit.agents.connect(
      kit.controlPlane,
      kit.agents.hosts.filter((each) => each !== host),
    );
    await kit.controlPlane.recovery.done;
    const client = new Client('a').attach(kit.controlPlane, id);
    const behind = client.run('print 1');
    await until(() => kit.agents.groups.get(id)!.log.nextCell > 2, 'the next cell is accepted');
    kit.agents.cut(host, false);
    kit.agents.connect(kit.controlPlane, [host]);
    await until(() => kit.controlPlane.hosts.isUp(host), 'heard again');
    assert.is(executorOf(kit, id), host);
    kit.agents.end(id);
    assert.is((await client.reply(cell))['status'], 'ok');
    assert.is((await client.reply(behind))['status'], 'ok');
    const { members } = kit.controlPlane.table.get(id)!;
    const areUsed = () => [...members.values()].every((each) => each.ready && each.container >= 0);
    await until(() => members.size === 3 && areUsed(), 'three replicas again');
    kit.controlPlane.loop.core.check();
  });

test('a long cell outlives a time in which the gateway hears no host at all', async () => {
  kit = startKit({ limits: { ...GRACE_PERIOD, outageWaitMs: 60_000 } });
  const id = await create(kit);
  const client = new Client('a').attach(kit.controlPlane, id);
  const cell = client.run('hang');
  await until(() => kit.controlPlane.table.get(id)!.running?.state === 'running', 'the cell runs');
  const since = performance.now() + 20;
  const { hosts } = kit.controlPlane;
  await until(
    () => hosts.get(executorOf(kit, id))!.lastHeartbeatAt > since,
    'it has run for a while',
  );
  const up = (): number => kit.agents.hosts.filter((host) => hosts.isUp(host)).length;
  for (const host of kit.agents.hosts) kit.agents.cut(host, true);
  await until(() => up() === 1, 'all other hosts are lost');
  for (const host of kit.agents.hosts) kit.agents.cut(host, false);
  await until(() => up() === 4, 'all are back');
  kit.agents.end(id);
  assert.is((await client.reply(cell))['status'], 'ok');
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

test.run();
