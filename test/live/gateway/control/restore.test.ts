import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import type { LiveKernel } from '../../../../live/gateway/control/kernels/kernel.ts';
import { kernelFromReport } from '../../../../live/gateway/control/kernels/recovery-from-reports.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import { Client, create, type Kit, startKit, stopKit, until } from './control-plane-kit.ts';

const test = virtualSuite('restore');
let kit: Kit;

function start(hosts: number, maxAttempts = 5): void {
  kit = startKit({ hosts, config: { replicas: 1, maxAttempts } });
}
test.after.each(() => stopKit(kit));

interface Notebook {
  kernel: string;
  client: Client;
  live: LiveKernel;
}

async function notebook(): Promise<Notebook> {
  await kit.controlPlane.recovery.done;
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  return { kernel, client, live: kit.controlPlane.table.get(kernel)! };
}

async function loseHost(live: LiveKernel): Promise<string> {
  const [member] = live.members.values();
  const { host } = member!;
  kit.agents.kill(host);
  await until(() => !kit.controlPlane.hosts.isUp(host), 'it is lost');
  return host;
}

function restores(): number {
  return kit.agents.requests.filter(({ t }) => t === 'restore-replica').length;
}

test('the one host of a kernel is lost: it goes on elsewhere with what was saved', async () => {
  start(3);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  await client.reply(client.run('print 1'));
  kit.agents.save(kernel);
  const lost = await loseHost(live);
  const id = client.run('print 2');
  const reply = await client.reply(id);
  assert.equal([reply['status'], reply['execution_count']], ['ok', 3]);
  assert.is(client.text(id), '0\n1\n');
  assert.is(restores(), 1);
  assert.is.not([...live.members.values()][0]!.host, lost);
  assert.is((await client.reply(client.run('print 1')))['execution_count'], 4);
});

test('recovery from an older stored copy loses the running cell, and names unsaved cells', async () => {
  start(3);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  kit.agents.save(kernel);
  await client.reply(client.run('print 1'));
  const running = client.run('hang');
  await until(() => live.running !== undefined, 'it runs');
  await loseHost(live);
  await kit.controlPlane.recover.fromStore(live);
  const reply = await client.reply(running);
  assert.equal([reply['status'], reply['ename']], ['error', 'ExecutorLost']);
  await client.reply(client.run('print 1'));
  const { lost = [], event } = kit.agents.lastLosses!;
  assert.equal([event, lost.map(({ subject }) => subject)], ['host-lost', ['cell [2]']]);
  await client.reply(client.run('print 1'));
  assert.is(kit.agents.lastLosses, undefined);
});

test('a store that does not answer: cells are told, and run once it does', async () => {
  start(3, 1);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  kit.agents.save(kernel);
  await until(() => !!live.servingReplica()!.position?.store?.saved, 'the store is up to date');
  kit.agents.storeSays = new NbosError('store-unreachable', 'shelf: nobody there');
  await loseHost(live);
  const reply = await client.reply(client.run('print 1'));
  assert.match(String(reply['evalue']), /store-unreachable: shelf: nobody there/);
  kit.agents.storeSays = undefined;
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

test('a recovery after a repair does not get the failure of an earlier attempt', async () => {
  start(3);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('set x'));
  kit.agents.save(kernel);
  await until(() => !!live.servingReplica()!.position?.store?.saved, 'the store is up to date');
  kit.agents.storeSays = new NbosError('store-unreachable', 'shelf: nobody there');
  await loseHost(live);
  await until(
    () => live.isRestoreInProgress && live.life.restoreError !== undefined,
    'an attempt is failing',
  );
  kit.agents.storeSays = undefined;
  assert.ok((await kit.controlPlane.recover.fromStore(live))?.joined);
  assert.ok(kit.agents.groups.get(kernel)!.log.units.has('x'));
});

test('a kernel restart after a failed restore from the store begins with no variables', async () => {
  start(3, 1);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  kit.agents.save(kernel);
  await until(() => !!live.servingReplica()!.position?.store?.saved, 'the store is up to date');
  kit.agents.storeSays = new NbosError('store-corrupt', 'shelf: changed');
  await loseHost(live);
  await client.reply(client.run('print 1'));
  await kit.controlPlane.kernels.restart(kernel);
  kit.agents.storeSays = undefined;
  const id = client.run('print 1');
  assert.is((await client.reply(id))['execution_count'], 1);
  assert.is(client.text(id), '0\n');
  const asked = kit.agents.requests.findLast(({ t }) => t === 'restore-replica');
  assert.ok(asked?.t === 'restore-replica' && asked.empty);
});

test('a gateway that starts anew knows of a restart of the kernel as its host does', async () => {
  start(2);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  const report = {
    meta: live.meta,
    applied: 9,
    epoch: 3,
    executor: 1,
    nextCell: 2,
    nextAttempt: 2,
    count: 0,
  };
  assert.is(kernelFromReport({ ...report, resetAt: 7 }, 0).life.resetAt, 7, kernel);
  assert.is(kernelFromReport(report, 0).life.resetAt, 0);
});

test('a host that comes back with its log goes on with it, and the store is left alone', async () => {
  start(1);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  kit.agents.save(kernel);
  const host = await loseHost(live);
  kit.agents.hello(host);
  assert.is((await client.reply(client.run('print 1')))['execution_count'], 2);
  assert.is(restores(), 0);
  assert.is(live.members.size, 1);
});

test('a cell that is interrupted during a restore from the store never runs', async () => {
  start(3);
  const { kernel, client, live } = await notebook();
  await client.reply(client.run('print 1'));
  kit.agents.save(kernel);
  kit.agents.startMs = 300;
  await loseHost(live);
  const id = client.run('print 1');
  await until(() => restores() === 1, 'the store is asked');
  await kit.controlPlane.kernels.interrupt(kernel);
  assert.is((await client.reply(id))['ename'], 'KeyboardInterrupt');
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  assert.equal([...kit.agents.runs.values()], [1, 1]);
});

test.run();
