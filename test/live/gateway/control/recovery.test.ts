import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import * as assert from 'uvu/assert';
import { reservationPolicy } from '../../../../core/policies/reservation.ts';
import type { ControlPlane } from '../../../../live/gateway/control/control-plane.ts';
import { persistDeletedKernelIds } from '../../../../live/gateway/control/kernels/deleted-kernels.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  newControlPlane,
  startKit,
  stopKit,
  USER,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
test.before.each(() => {
  kit = startKit();
});
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

/** The gateway ends without a word, and another one without any memory takes its place. */
async function restart(hosts = kit.agents.hosts): Promise<void> {
  kit.controlPlane.close();
  kit.controlPlane = newControlPlane(kit.agents);
  kit.agents.connect(kit.controlPlane, hosts);
  await kit.controlPlane.recovery.done;
}

test("a cell's reported wait includes the time before the restart", async () => {
  const all = await Promise.all(Array.from({ length: 5 }, () => create(kit, { KERNEL_GPUS: '2' })));
  const attach = (at: number) => new Client(`s${at}`).attach(kit.controlPlane, all[at]!);
  for (const at of [0, 1, 2, 3]) attach(at).run('hang');
  await until(() => kit.agents.runs.size === 4, 'four cells run');
  const cell = attach(4).run('print 1', { cellId: 'x' });
  await new Promise((resolve) => setTimeout(resolve, 100_000));
  await restart();
  const client = attach(4);
  await until(() => client.of(cell, 'display_data').length > 0, 'the notice');
  await kit.controlPlane.kernels.interrupt(all[0]!);
  await client.reply(cell);
  assert.match(JSON.stringify(client.of(cell, 'update_display_data')), /started after 1\d\d s/);
});

test("a cell's reported wait leaves out the time behind its notebook's earlier cell", async () => {
  const all = await Promise.all(Array.from({ length: 5 }, () => create(kit, { KERNEL_GPUS: '2' })));
  const clients = all.map((id, at) => new Client(`s${at}`).attach(kit.controlPlane, id));
  const client = clients.pop()!;
  for (const other of clients) other.run('hang');
  await until(() => kit.agents.runs.size === 4, 'four cells run');
  const earlier = client.run('slow 100000', { nbos: { gpus: 0 } });
  const cell = client.run('print 1', { cellId: 'x' });
  await new Promise((resolve) => setTimeout(resolve, 100_700));
  await client.reply(earlier);
  assert.equal(client.of(cell, 'display_data'), []);
  await until(() => client.of(cell, 'display_data').length > 0, 'the notice');
  await kit.controlPlane.kernels.interrupt(all[0]!);
  await client.reply(cell);
  assert.match(JSON.stringify(client.of(cell, 'update_display_data')), /started after \d s/);
});

test('a kernel for which its host has no GPUs left to reserve waits, with its variables', async () => {
  stopKit(kit);
  const config = { replicas: 1 };
  kit = startKit({ hosts: 1, config });
  const [first, second] = [await create(kit, { KERNEL_GPUS: '2' }), await create(kit)];
  const before = new Client('s').attach(kit.controlPlane, second);
  await before.reply(before.run('set x'));
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, { policy: reservationPolicy, config });
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  assert.is(kit.controlPlane.kernels.list(USER).length, 2);
  const client = new Client('s').attach(kit.controlPlane, second);
  const cell = client.run('set y');
  await kit.controlPlane.kernels.remove(first, true);
  await client.reply(cell);
  assert.equal([...kit.agents.variablesOf(second)], ['x', 'y']);
});

test('a restarted gateway lists its kernels as idle, and their execution counts continue', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  await restart();
  const [model] = kit.controlPlane.kernels.list({ id: 'ann', admin: false });
  assert.is(model!.id, kernel);
  assert.is(model!.execution_state, 'idle');
  assert.equal(kit.controlPlane.kernels.list({ id: 'bob', admin: false }), []);
  assert.is(kit.controlPlane.kernels.sessionOf(kernel).path, 'a.ipynb');
  const again = new Client('s').attach(kit.controlPlane, kernel);
  assert.is((await again.reply(again.run('print 1')))['execution_count'], 2);
  const other = await create(kit);
  assert.is.not(
    kit.controlPlane.table.get(other)!.session,
    kit.controlPlane.table.get(kernel)!.session,
  );
});

test('the scheduler gets consecutive cell numbers across restarts of the gateway', async () => {
  const kernel = await create(kit);
  const numbers: number[] = [];
  for (let restarts = 0; restarts < 3; restarts++) {
    const client = new Client('s').attach(kit.controlPlane, kernel);
    await client.reply(client.run('print 1'));
    const cell = client.run('hang');
    const running = () => kit.controlPlane.table.get(kernel)!.running;
    await until(() => running()?.submit.msgId === cell, 'the cell runs');
    await restart();
    const { executions, sessions } = kit.controlPlane.loop.core.state;
    const { active } = sessions[kit.controlPlane.table.get(kernel)!.session]!;
    numbers.push(executions.slots[active]!.cell);
    const again = new Client('s').attach(kit.controlPlane, kernel);
    await kit.controlPlane.kernels.interrupt(kernel);
    await again.reply(cell);
  }
  assert.equal(numbers, [1, 3, 5]);
});

test('mid-cell with 20 cells behind it: no line and no cell is lost, none runs twice', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const running = client.run('hang');
  const queued = Array.from({ length: 20 }, () => client.run('print 2'));
  await until(() => client.of(running, 'execute_input').length === 1, 'it runs');
  await until(() => kit.agents.groups.get(kernel)!.log.open.size === 21, 'all are accepted');
  await restart();
  const again = new Client('s').attach(kit.controlPlane, kernel);
  assert.is(again.received[0]?.content['execution_state'], 'busy');
  kit.agents.end(kernel);
  assert.is((await again.reply(running))['status'], 'ok');
  for (const [index, id] of queued.entries()) {
    assert.is((await again.reply(id))['execution_count'], index + 2);
    assert.is(again.text(id), '0\n1\n');
  }
  for (const runs of kit.agents.runs.values()) assert.is(runs, 1);
});

for (const isLate of [false, true]) {
  const when = isLate ? 'after another gateway came' : 'when another gateway comes';
  test(`a replica that its host does not have any more is replaced ${when}`, async () => {
    const kernel = await create(kit);
    const client = new Client('s').attach(kit.controlPlane, kernel);
    await client.reply(client.run('print 1'));
    const group = kit.agents.groups.get(kernel)!;
    const [member, { host }] = [...group.members].find(([each]) => each !== group.log.executor)!;
    group.members.delete(member);
    await restart(kit.agents.hosts.filter((each) => !isLate || each !== host));
    if (isLate) kit.agents.hello(host);
    const isWhole = (): boolean =>
      [...group.members.values()].filter(({ process }) => process === 'ready').length === 3;
    await until(isWhole, 'the kernel has three replicas');
  });
}

for (const isLost of [false, true]) {
  const when = isLost ? 'that is lost' : 'that has left its kernel';
  test(`a cell that a gateway before this one started on a host ${when} is answered`, async () => {
    const kernel = await create(kit);
    const before = new Client('s').attach(kit.controlPlane, kernel);
    await before.reply(before.run('print 1'));
    await restart();
    const client = new Client('s').attach(kit.controlPlane, kernel);
    const { log, members } = kit.agents.groups.get(kernel)!;
    const { header } = log.decided[0]!;
    const need = { cpuMillis: 1, memoryMb: 1, gpuMillis: 0, vramMb: 0 };
    const texts = { header, metadata: '{}', content: '{"code":"hang"}', buffers: [] };
    const asked = { cell: 1, session: 's', msgId: 'late', userId: 'ann', submittedAt: 1, need };
    kit.agents.apply(kernel, { v: 1, type: 'submit', ...asked, ...texts });
    const executor = isLost ? log.executor : 99;
    const start = { cell: 1, attempt: 2, epoch: 2, executor, count: 2, devices: [] };
    kit.agents.apply(kernel, { v: 1, type: 'start', ...start });
    if (isLost) kit.agents.kill(members.get(executor)!.host);
    const error = (): unknown => client.received.find(({ type }) => type === 'error')?.content;
    await until(() => error() !== undefined, 'the cell has ended');
    assert.match(JSON.stringify(error()), isLost ? /h\d was lost/ : /host/);
    assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  });
}

test('a reloaded page gets all lines of the running cell and the reply', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const id = client.run('slow 100\nprint 3');
  await client.reply(id);
  const running = client.run('hang');
  await until(() => kit.controlPlane.table.get(kernel)!.running !== undefined, 'it runs');
  client.attachment!.detach();
  const page = new Client('other').attach(kit.controlPlane, kernel);
  kit.agents.end(kernel);
  await page.reply(running);
  assert.is(page.of(running, 'execute_input').length, 1);
  assert.is(page.of(id, 'execute_input').length, 0);
});

test('a client that reconnects gets what it missed, once', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const id = client.run('hang');
  await until(() => client.of(id, 'execute_input').length === 1, 'it runs');
  client.attachment!.detach();
  kit.agents.end(kernel);
  await until(() => kit.controlPlane.table.get(kernel)!.cells.size === 0, 'it ended');
  const again = new Client('s').attach(kit.controlPlane, kernel);
  const types = again.received.map(({ type }) => type);
  assert.equal(types, ['execute_reply', 'status']);
});

test('lines before the restart are not sent twice, replies in between are', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const id = client.run('hang');
  await until(() => client.of(id, 'execute_input').length === 1, 'it runs');
  const { seen } = kit.agents.groups.get(kernel)!;
  await until(() => [...seen.values()].includes(1), 'the agent knows what was seen');
  kit.controlPlane.close();
  kit.agents.end(kernel);
  assert.is(kit.agents.groups.get(kernel)!.log.open.size, 0, 'it ended meanwhile');
  kit.controlPlane = newControlPlane(kit.agents);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  const again = new Client('s').attach(kit.controlPlane, kernel);
  assert.is((await again.reply(id))['status'], 'ok');
  assert.is(again.of(id, 'execute_input').length, 0);
  await restart();
  const third = new Client('s').attach(kit.controlPlane, kernel);
  assert.is(third.of(id, 'execute_reply').length, 0);
});

test('a laptop that slept through the end of its cell and a restart gets the reply', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const id = client.run('hang');
  await until(() => client.of(id, 'execute_input').length === 1, 'it runs');
  client.isAway = true;
  kit.agents.end(kernel);
  await until(() => kit.controlPlane.table.get(kernel)!.cells.size === 0, 'it ended');
  await restart();
  const woken = new Client('s').attach(kit.controlPlane, kernel);
  assert.is((await woken.reply(id))['status'], 'ok');
});

test('old replies are not repeated when hosts and then the gateway have restarted', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const id = client.run('print 1');
  await client.reply(id);
  const group = kit.agents.groups.get(kernel)!;
  await until(() => group.replied === group.index, 'the host knows of the reply');
  group.replied = -1;
  for (const host of kit.agents.hosts) kit.agents.hello(host);
  await until(() => group.replied === group.index, 'the host knows of it again');
  await restart();
  const again = new Client('s').attach(kit.controlPlane, kernel);
  await again.reply(again.run('print 1'));
  assert.is(again.of(id, 'execute_reply').length, 0);
});

test('a restarted gateway tracks the seen outputs of each replica separately', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  kit.controlPlane.moveEveryCell = true;
  const first = client.run('print 2');
  await client.reply(first);
  const second = client.run('print 2');
  await client.reply(second);
  const group = kit.agents.groups.get(kernel)!;
  const [own, other] = group.log.decided.map(({ entry }) => entry.type === 'end' && entry.executor);
  assert.is.not(own, other);
  kit.controlPlane.close();
  // Nothing of the first cell had left the gateway, of the second all but its reply.
  group.seen.delete(own as number);
  group.seen.set(other as number, group.nextOutput - 1);
  group.replied = 0;
  await restart();
  await until(() => kit.controlPlane.table.get(kernel)!.cells.size === 0, 'both are answered');
  const page = new Client('s').attach(kit.controlPlane, kernel);
  assert.is(page.text(first), '0\n1\n');
  assert.is(page.text(second), '');
  for (const id of [first, second]) assert.is(page.of(id, 'execute_reply').length, 1);
});

test('a reply that no client got is kept although later cells have much higher numbers', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const first = client.run('print 1');
  await client.reply(first);
  await restart();
  const again = new Client('s').attach(kit.controlPlane, kernel);
  const second = again.run('print 1');
  await again.reply(second);
  const group = kit.agents.groups.get(kernel)!;
  kit.controlPlane.close();
  // As if both replies had been about to leave.
  group.seen.clear();
  group.replied = 0;
  await restart();
  await until(() => kit.controlPlane.table.get(kernel)!.cells.size === 0, 'both are answered');
  const page = new Client('s').attach(kit.controlPlane, kernel);
  for (const id of [first, second]) assert.is(page.of(id, 'execute_reply').length, 1);
});

test('the host of the running cell is lost together with the gateway', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  const id = client.run('hang');
  const behind = client.run('print 1', {}, { stop_on_error: false });
  await until(() => kit.agents.groups.get(kernel)!.log.open.size === 2, 'both are accepted');
  await until(() => kit.agents.runs.size === 2, 'it runs');
  const live = kit.controlPlane.table.get(kernel)!;
  const { host } = live.members.get(live.executor)!;
  kit.agents.kill(host);
  await restart(kit.agents.hosts.filter((each) => each !== host));
  const again = new Client('s').attach(kit.controlPlane, kernel);
  assert.is((await again.reply(id))['ename'], 'ExecutorLost');
  assert.is((await again.reply(behind))['status'], 'aborted');
  assert.is((await again.reply(again.run('print 1')))['status'], 'ok');
});

test('a kernel that was shut down while a host was away does not come back with it', async () => {
  const kernel = await create(kit);
  const live = kit.controlPlane.table.get(kernel)!;
  const { host } = [...live.members.values()][2]!;
  kit.agents.cut(host, true);
  await until(() => !kit.controlPlane.hosts.isUp(host), 'it is lost');
  await kit.controlPlane.kernels.remove(kernel);
  kit.agents.cut(host, false);
  await until(() => kit.controlPlane.hosts.isUp(host), 'it is back');
  await until(() => kit.agents.groups.get(kernel)!.members.size === 0, 'its replica is gone');
});

test('a deleted kernel does not come back with a returning host after a gateway restart', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-removed-'));
  const log = pino({ level: 'silent' });
  try {
    const witness = ({ table }: ControlPlane) => ({
      removed: persistDeletedKernelIds(folder, table, log),
    });
    stopKit(kit);
    kit = startKit({ witness });
    const kernel = await create(kit);
    const other = await create(kit);
    const { host } = [...kit.controlPlane.table.get(kernel)!.members.values()][2]!;
    kit.agents.cut(host, true);
    await until(() => !kit.controlPlane.hosts.isUp(host), 'it is lost');
    await kit.controlPlane.kernels.remove(kernel);
    kit.agents.cut(host, false);
    kit.controlPlane.close();
    kit.controlPlane = newControlPlane(kit.agents, {}, {}, witness);
    kit.agents.connect(kit.controlPlane);
    await kit.controlPlane.recovery.done;
    await until(() => kit.agents.groups.get(kernel)!.members.size === 0, 'its replica is gone');
    assert.is(kit.controlPlane.table.get(kernel), undefined);
    assert.ok(kit.controlPlane.table.get(other));
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test('a member that a gateway added and no host has is removed by the next one', async () => {
  stopKit(kit);
  kit = startKit({ hosts: 4 });
  const kernel = await create(kit);
  const { addresses } = kit.agents.groups.get(kernel)!;
  const members = [...addresses.keys()];
  const free = kit.agents.hosts.find((host) => ![...addresses.values()].includes(host))!;
  addresses.set(99, free);
  await restart();
  await until(() => addresses.size === 3, 'nobody counts on its vote');
  assert.equal([...addresses.keys()], members);
});

test('a kernel that only a late host reports is taken over then, beside newer ones', async () => {
  stopKit(kit);
  kit = startKit({ config: { replicas: 1 } });
  const kernel = await create(kit);
  const { host } = [...kit.controlPlane.table.get(kernel)!.members.values()][0]!;
  await restart(kit.agents.hosts.filter((each) => each !== host));
  assert.is(kit.controlPlane.kernels.list({ id: 'ann', admin: false }).length, 0);
  const newer = await create(kit);
  kit.agents.hello(host);
  await until(() => kit.controlPlane.table.get(kernel) !== undefined, 'it is known');
  for (const isAgain of [false, true]) {
    if (isAgain) await restart();
    for (const each of [kernel, newer]) {
      const client = new Client('s').attach(kit.controlPlane, each);
      assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
    }
  }
});

test.run();
