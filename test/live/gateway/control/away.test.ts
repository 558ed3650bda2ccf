import { pino } from 'pino';
import * as assert from 'uvu/assert';
import { batchFcfsPolicy } from '../../../../core/policies/batch-fcfs.ts';
import { schedulerExecutionOf } from '../../../../live/gateway/control/cells/scheduler-queries.ts';
import { createCellLogger } from '../../../../live/gateway/record/cell-log.ts';
import {
  NOTEBOOK_REPLY_MSG_TYPE,
  NOTEBOOK_REQUEST_MSG_TYPE,
} from '../../../../live/protocol/api/notebook-status.ts';
import { ENDLESS_GRACE } from '../../../../live/protocol/log/silent-host-grace.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  fileInMemory,
  type Kit,
  type KitOptions,
  pause,
  stopKit,
  until,
} from './control-plane-kit.ts';
import { FakeAgents } from './fake-agents.ts';

const test = virtualSuite('away');
/** Far beyond every grace period of the kit, in virtual time. */
const LONG_MS = 5_000;
const IN_NOTEBOOK = { cellId: 'a' };
let kit: Kit;
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

/** A site with one kernel, which has run `set a`. */
async function site(hosts: number, hasStore: boolean, more: KitOptions = {}) {
  const agents = Object.assign(new FakeAgents(hosts), { hasStore });
  const removed: string[] = [];
  const options: KitOptions = {
    config: { replicas: hosts < 3 ? 1 : 3 },
    files: { homes: fileInMemory() },
    witness: ({ table }) => {
      for (const each of removed) table.markRemoved(each);
      return { removed: (each) => void removed.push(each) };
    },
    ...more,
  };
  kit = { agents, controlPlane: controlPlaneOver(agents, options) };
  agents.connect(kit.controlPlane);
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  await client.reply(client.run('set a'));
  const kernel = kit.controlPlane.table.get(id)!;
  const { host } = kernel.members.get(kernel.executor)!;
  const log = () => agents.groups.get(id)!.log;
  const replaceGateway = async (up = agents.hosts): Promise<void> => {
    kit.controlPlane.close();
    await pause(20);
    kit.controlPlane = controlPlaneOver(agents, options);
    agents.connect(kit.controlPlane, up);
    await kit.controlPlane.recovery.done;
  };
  return { agents, id, client, kernel, host, log, replaceGateway };
}

for (const hasStore of [false, true])
  test(`a kernel waits for its host and says so, ${hasStore ? 'if the store lags' : 'without a store'}`, async () => {
    const { agents, id, client, host, log } = await site(2, hasStore);
    if (hasStore) agents.save(id);
    await client.reply(client.run('set b'));
    await pause(100);
    agents.kill(host);
    await pause(LONG_MS);
    const toolbar = await client.reply(
      client.ask(NOTEBOOK_REQUEST_MSG_TYPE, {}),
      NOTEBOOK_REPLY_MSG_TYPE,
    );
    assert.match(String(toolbar['reason']), `${host} has the only up-to-date copy`);
    assert.ok(toolbar['waitsForHost']);
    const unwanted = client.run('set never');
    await kit.controlPlane.kernels.interrupt(id);
    assert.is((await client.reply(unwanted))['ename'], 'KeyboardInterrupt');
    const cell = client.run('set c', IN_NOTEBOOK);
    const notice = JSON.stringify(await client.reply(cell, 'display_data'));
    assert.match(notice, 'restart the kernel');
    assert.is(notice.includes(`nbos recover ${id} --from store`), hasStore);
    agents.hello(host);
    assert.is((await client.reply(cell))['status'], 'ok');
    assert.equal([...log().units.keys()], ['a', 'b', 'c']);
  });

test('a kernel also waits for a host that is up without its log', async () => {
  const { agents, id, client, kernel, host, log } = await site(2, false);
  const { members } = agents.groups.get(id)!;
  const replica = members.get(kernel.executor)!;
  members.clear();
  agents.hello(host);
  await pause(LONG_MS);
  const cell = client.run('set b', IN_NOTEBOOK);
  assert.match(JSON.stringify(await client.reply(cell, 'display_data')), 'does not find it');
  members.set(kernel.executor, replica);
  await client.reply(cell);
  assert.equal([...log().units.keys()], ['a', 'b']);
});

test('a restart ends the wait, and the cells from before it', async () => {
  const { agents, id, client, kernel, host, log } = await site(2, false);
  const cells = [client.run('hang'), client.run('set never')];
  await until(() => kernel.running !== undefined, 'the cell runs');
  agents.kill(host);
  await pause(LONG_MS);
  await kit.controlPlane.kernels.restart(id);
  for (const cell of cells) assert.is.not((await client.reply(cell))['status'], 'ok');
  assert.is((await client.reply(client.run('set b')))['execution_count'], 1);
  assert.equal([...log().units.keys()], ['b']);
});

const ENDS_OF_WAIT: [string, string[], (id: string, host: string) => unknown][] = [
  ['its return', ['a', 'b', 'c', 'd'], (_, host) => kit.agents.hello(host)],
  ['a restart', ['d'], (id) => kit.controlPlane.kernels.restart(id)],
  [
    'a recovery',
    ['a', 'd'],
    (id) => kit.controlPlane.recover.fromStore(kit.controlPlane.table.get(id)!),
  ],
];
for (const [how, names, end] of ENDS_OF_WAIT)
  test(`a gateway that starts without a kernel's host waits for it until ${how}`, async () => {
    const { agents, id, client, host, log, replaceGateway } = await site(2, true);
    await pause(LONG_MS);
    agents.save(id);
    await client.reply(client.run('set b'));
    agents.powerOff();
    await replaceGateway(agents.hosts.filter((each) => each !== host));
    const again = new Client('s').attach(kit.controlPlane, id);
    await again.reply(again.ask('kernel_info_request', {}), 'kernel_info_reply');
    const cell = again.run('set c', IN_NOTEBOOK);
    assert.match(JSON.stringify(await again.reply(cell, 'display_data')), `${host} has the only`);
    await end(id, host);
    await again.reply(cell);
    await again.reply(again.run('set d'));
    assert.equal([...log().units.keys()], names);
  });

const EMPTY_HOSTS: [string, number, KitOptions][] = [
  ['its only host', 1, {}],
  ['all three hosts', 3, {}],
  ['the host of a per-cell kernel', 1, { policy: batchFcfsPolicy }],
];
for (const [which, hosts, options] of EMPTY_HOSTS)
  for (const isLate of [false, true])
    test(`a kernel returns from the store if ${which} came back empty${isLate ? ', and late' : ''}`, async () => {
      const { agents, id, log, replaceGateway } = await site(hosts, true, options);
      await pause(LONG_MS);
      agents.save(id);
      agents.powerOff();
      kit.controlPlane.close();
      agents.groups.get(id)!.members.clear();
      // The second gateway must find the kernel although no cell has run under the first.
      for (const _ of [1, 2]) {
        await replaceGateway(isLate ? agents.hosts.slice(0, 1) : agents.hosts);
        await pause(LONG_MS);
        for (const host of isLate ? agents.hosts : []) agents.hello(host);
        await pause(LONG_MS);
      }
      const again = new Client('s').attach(kit.controlPlane, id);
      const first = again.run('set b', IN_NOTEBOOK);
      await again.reply(first);
      await again.reply(again.run('set b'));
      assert.equal([...log().units.keys()], ['a', 'b']);
    });

test('a new gateway does not replace a log that its host cannot read for now', async () => {
  const { agents, id, replaceGateway } = await site(1, true);
  agents.save(id);
  await pause(LONG_MS);
  kit.controlPlane.close();
  agents.groups.get(id)!.members.clear();
  agents.unreadLogs.push(id);
  await replaceGateway();
  await pause(LONG_MS);
  const again = new Client('s').attach(kit.controlPlane, id);
  const cell = again.run('set b', IN_NOTEBOOK);
  assert.match(JSON.stringify(await again.reply(cell, 'display_data')), '--from store');
});

test('a new gateway keeps a kernel whose host is empty and that no store has', async () => {
  const { agents, id, kernel, host, log, replaceGateway } = await site(1, false);
  await pause(LONG_MS);
  const { members } = agents.groups.get(id)!;
  const replica = members.get(kernel.executor)!;
  kit.controlPlane.close();
  members.clear();
  await replaceGateway();
  await pause(LONG_MS);
  const again = new Client('s').attach(kit.controlPlane, id);
  const cell = again.run('set b', IN_NOTEBOOK);
  assert.match(JSON.stringify(await again.reply(cell, 'display_data')), 'does not find it');
  members.set(kernel.executor, replica);
  agents.hello(host);
  await again.reply(cell);
  assert.equal([...log().units.keys()], ['a', 'b']);
});

const STALLS: [string, number, boolean, KitOptions][] = [
  ['the only host', 1, true, {}],
  ['the only host of a per-cell kernel', 1, true, { policy: batchFcfsPolicy }],
  ['two hosts without a store', 2, false, {}],
  ['all three hosts', 3, true, {}],
];
for (const [which, hosts, hasStore, options] of STALLS)
  test(`a cell outlives a stall of ${which}, and keeps its GPUs`, async () => {
    const { agents, id, client, kernel, log } = await site(hosts, hasStore, options);
    agents.savesAlone = true;
    const rival = new Client('r').attach(kit.controlPlane, await create(kit));
    const cells = [client.run('# nbos: gpus=2\nhang', IN_NOTEBOOK), client.run('set b')];
    await until(() => kernel.running !== undefined, 'the cell runs');
    const waiting = rival.run('# nbos: gpus=2\nprint 1');
    await pause(100);
    if (hosts < 3) assert.equal(log().running!.start!.patience, ENDLESS_GRACE);
    for (const host of agents.hosts) agents.cut(host, true);
    await pause(LONG_MS);
    if (!kernel.isPerCell)
      assert.match(JSON.stringify(client.of(cells[0]!, 'display_data')), 'out of reach');
    for (const host of agents.hosts) agents.cut(host, false);
    await pause(LONG_MS);
    assert.ok(schedulerExecutionOf(kit.controlPlane.loop, kernel.running!));
    if (hosts === 1 && !kernel.isPerCell) assert.not(agents.begun.has(waiting));
    agents.end(id);
    for (const cell of cells) assert.is((await client.reply(cell))['status'], 'ok');
    assert.is((await rival.reply(waiting))['status'], 'ok');
  });

test('the log does not call a cell aborted that waits for its host', async () => {
  const lines: { msg: string; status?: string }[] = [];
  const log = pino({}, { write: (line) => void lines.push(JSON.parse(line)) });
  const { agents, id, client, kernel, host } = await site(1, false, {
    witness: ({ table, hosts }) => ({ observers: [createCellLogger(table, hosts, log)] }),
  });
  const cells = [client.run('hang'), client.run('set b')];
  await until(() => kernel.running !== undefined, 'the cell runs');
  for (const isCut of [true, false]) {
    agents.cut(host, isCut);
    await pause(LONG_MS);
  }
  agents.end(id);
  for (const cell of cells) await client.reply(cell);
  assert.equal(
    lines.map(({ msg, status = msg }) => status),
    ['completed', 'a cell waits for its host', 'completed', 'completed'],
  );
});

test('nobody is told to wait for a host that was revoked', async () => {
  const { agents, client, host } = await site(2, false);
  agents.kill(host);
  kit.controlPlane.hosts.revoke(host);
  const notice = await client.reply(client.run('set b', IN_NOTEBOOK), 'display_data');
  assert.match(JSON.stringify(notice), 'has removed that host');
});

test('a drain has the kernels that stay verified at once', async () => {
  const { agents, id, kernel, host } = await site(1, false);
  const report = { ...kernel.report, verification: 'pending', savedMs: 0 } as const;
  kit.controlPlane.notice(host, { ...report, t: 'kernel-state', kernel: id }, []);
  const isAsked = (): boolean => agents.requests.some(({ t }) => t === 'flush-replica');
  await pause(LONG_MS);
  assert.not(isAsked());
  kit.controlPlane.drains.begin(kit.controlPlane.hosts.get(host)!);
  await until(isAsked, 'the host is asked to verify');
});

test('an interrupt reaches a cell when its host returns', async () => {
  const { agents, id, client, kernel, host } = await site(1, false);
  const cell = client.run('hang');
  await until(() => kernel.running !== undefined, 'the cell runs');
  agents.cut(host, true);
  await pause(LONG_MS);
  await kit.controlPlane.kernels.interrupt(id);
  await pause(100);
  agents.cut(host, false);
  assert.is((await client.reply(cell))['ename'], 'hang');
});

test('cells that are sent just after their host died run on another replica', async () => {
  const { agents, client, host, log } = await site(4, false);
  agents.kill(host);
  for (const cell of [client.run('set b'), client.run('set c')]) await client.reply(cell);
  assert.equal([...log().units.keys()], ['a', 'b', 'c']);
});

for (const isSent of [false, true])
  test(`after a restore, a cell that ${isSent ? 'may have reached its only host fails' : 'never left the gateway runs'}`, async () => {
    const { agents, id, client, host } = await site(2, true);
    agents.save(id);
    await pause(100);
    agents.kill(host);
    if (!isSent) kit.controlPlane.gone(host);
    const replies = await Promise.all(
      ['set b', 'set c'].map((code) => client.reply(client.run(code))),
    );
    assert.equal(
      replies.map(({ status }) => status),
      isSent ? ['error', 'aborted'] : ['ok', 'ok'],
    );
  });

test("the scheduler's GPUs follow a cell that an earlier gateway started on another host", async () => {
  const { agents, id, client, kernel, log } = await site(3, false);
  const other = [...kernel.members.values()].find(({ member }) => member !== kernel.executor)!;
  const apply = agents.apply.bind(agents);
  agents.apply = (to, entry, group) => {
    if (entry.type === 'start') apply(to, { ...entry, executor: other.member, devices: [1] });
    apply(to, entry, group);
  };
  const cell = client.run('hang');
  await until(() => kernel.running !== undefined, 'the cell runs');
  assert.is(log().executor, other.member);
  const { container, devices } = schedulerExecutionOf(kit.controlPlane.loop, kernel.running!)!;
  assert.equal([container, devices], [other.container, 0b10]);
  agents.end(id);
  assert.is((await client.reply(cell))['status'], 'ok');
});

test('a replaced log does not come back by reporting first to the next gateway', async () => {
  const { agents, id, client, kernel, host, log, replaceGateway } = await site(2, true);
  agents.save(id);
  agents.kill(host);
  await pause(LONG_MS);
  await client.reply(client.run('set b'));
  const successor = kernel.servingReplica()!.host;
  agents.powerOff();
  await replaceGateway([host]);
  await pause(LONG_MS);
  agents.hello(successor);
  await pause(LONG_MS);
  const again = new Client('s').attach(kit.controlPlane, id);
  await again.reply(again.run('set c'));
  assert.equal([...log().units.keys()], ['a', 'b', 'c']);
});

for (const hosts of [1, 3])
  for (const stops of [true, false])
    test(`after a reboot of ${hosts} hosts, Run All follows stop_on_error: ${stops}`, async () => {
      const { agents, id, client, kernel, log, replaceGateway } = await site(hosts, true);
      const train = client.run('hang', {}, { stop_on_error: stops });
      const save = client.run('set saved');
      await until(() => kernel.running !== undefined && log().open.size === 2, 'both are accepted');
      kit.controlPlane.close();
      agents.powerOff();
      for (const host of agents.hosts) agents.boot(host);
      await replaceGateway();
      const again = new Client('s').attach(kit.controlPlane, id);
      const delayed = again.run('set late', { nbos: { behind: save } });
      assert.is((await again.reply(train))['status'], 'error');
      for (const cell of [save, delayed])
        assert.is((await again.reply(cell))['status'], stops ? 'aborted' : 'ok');
      assert.is((await again.reply(again.run('set b')))['status'], 'ok');
    });

test('a new page is told once of a cell that a reboot has ended', async () => {
  const { agents, id, client, kernel, replaceGateway } = await site(1, true);
  client.run('hang', { cellId: 'a' });
  await until(() => kernel.running !== undefined, 'it runs');
  const { count } = kernel.running!;
  kit.controlPlane.close();
  agents.powerOff();
  agents.boot('h1');
  await replaceGateway();
  const page = new Client('new page').attach(kit.controlPlane, id);
  for (const isTold of [true, false]) {
    const next = page.run('set b', { cellId: 'b' });
    await page.reply(next);
    assert.is(page.text(next).includes(`cell [${count}] failed while you were away`), isTold);
  }
});

for (const returnsFirst of ['page', 'host'])
  test(`an open page gets the end of a cell that a reboot has ended, if the ${returnsFirst} returns first`, async () => {
    const { agents, id, client, kernel, host, replaceGateway } = await site(2, true);
    await pause(LONG_MS);
    const cell = client.run('hang', IN_NOTEBOOK);
    await until(() => kernel.running !== undefined, 'it runs');
    kit.controlPlane.close();
    agents.powerOff();
    const others = agents.hosts.filter((each) => each !== host);
    for (const each of others) agents.boot(each);
    await replaceGateway(others);
    await pause(LONG_MS);
    const attach = () => new Client('s').attach(kit.controlPlane, id);
    const early = returnsFirst === 'page' ? attach() : undefined;
    await pause(LONG_MS);
    agents.boot(host);
    agents.hello(host);
    await pause(LONG_MS);
    assert.is((await (early ?? attach()).reply(cell))['status'], 'error');
  });

test.run();
