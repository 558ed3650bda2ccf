import * as assert from 'uvu/assert';
import { statusText } from '../../../cli/live/inspect/status-text.ts';
import { NbosError } from '../../../core/errors.ts';
import { describeExternalProcess } from '../../../live/agent/gpu/ledger/external-processes.ts';
import { GatewayAdmin } from '../../../live/gateway/admin.ts';
import { JournalChunkReader } from '../../../live/gateway/record/journal-files.ts';
import { virtualSuite } from '../../support/virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  startKit,
  stopKit,
  USER,
  until,
} from './control/control-plane-kit.ts';

const test = virtualSuite();
const BOSS = { id: 'boss', admin: true };
let kit: Kit;
let admin: GatewayAdmin;

function start(hosts: number): void {
  kit = startKit({ hosts });
  admin = new GatewayAdmin({
    controlPlane: kit.controlPlane,
    links: kit.agents.links,
    policyName: 'notebookos',
    version: '1.2.3',
    url: () => 'http://here',
    limits: { moveMs: 120_000, drainMs: 30_000, keepDeletedDays: 7 },
    revokeKey: async () => undefined,
    journal: async function* () {},
    parts: new JournalChunkReader(''),
  });
}

test.before.each(() => start(4));
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

async function allReady(kernel: string): Promise<void> {
  const live = kit.controlPlane.table.get(kernel)!;
  await until(
    () => live.members.size === 3 && [...live.members.values()].every(({ ready }) => ready),
    'three ready replicas',
  );
}

test('status: a stuck process holds its GPUs', async () => {
  const kernel = await create(kit);
  await allReady(kernel);
  const kept = { cards: [1], keptMb: 900, canPark: false, canRestart: false };
  kit.agents.kept.set(`h1 ${kernel}`, { state: 'stuck', ...kept });
  await until(() => admin.status(BOSS).hosts[0]!.gpusCommitted === 1, 'its card is in use');
  assert.match(
    statusText(admin.status(BOSS)),
    /^h1:1 .*0.9 GB +idle, GPU last used .*whole GPU, stuck/m,
  );
  assert.match(statusText(admin.status(BOSS), true), /holds 1 GPU +\w+\n.*stuck on 1, 900 MB/s);
});

test("the usage of each user is hers alone, and takes no pass over others' kernels", async () => {
  const open = await create(kit);
  const closed = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, closed);
  await client.reply(client.run('set x'));
  await kit.controlPlane.kernels.remove(closed);
  const { table } = kit.controlPlane;
  Object.assign(table.get(closed)!.report, { stateBytes: 5e6, historyBytes: 0 });
  const all = table[Symbol.iterator];
  table[Symbol.iterator] = () => assert.unreachable('a pass over all kernels') as never;
  const [own, other] = admin.usageOfEach([USER.id, 'bob']);
  table[Symbol.iterator] = all;
  assert.equal([own!.kernels.used, other!.kernels.used], [1, 0]);
  assert.equal([own!.closedMb, other!.closedMb], [5, 0]);
  await kit.controlPlane.kernels.remove(open, true);
  await until(() => table.get(open) === undefined, 'it is deleted');
  assert.is(admin.usageOf(USER.id).kernels.used, 0);
});

test('status: hosts, replicas, executor, queue; users see their own kernels', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  client.run('hang');
  client.run('print 1');
  await until(() => kit.controlPlane.table.get(kernel)!.running !== undefined, 'it runs');
  await allReady(kernel);
  await until(() => admin.status(BOSS).kernels[0]!.replicas.every(({ pid }) => pid > 0), 'beats');
  const { gateway, hosts, kernels } = admin.status(BOSS);
  assert.is(gateway.url, 'http://here');
  assert.is(gateway.version, '1.2.3');
  assert.equal(
    hosts.map(({ id, up }) => `${id} ${up}`),
    ['h1 true', 'h2 true', 'h3 true', 'h4 true'],
  );
  assert.is(
    hosts.reduce((sum, { gpusCommitted }) => sum + gpusCommitted, 0),
    1,
  );
  const [status] = kernels;
  assert.is(status!.state, 'busy');
  assert.ok(status!.replicas.some(({ id }) => id === status!.executor));
  assert.equal(
    status!.queue.map(({ state, reason }) => `${state} ${reason}`),
    ['running ', 'waiting behind another cell'],
  );
  const bob = { id: 'bob', admin: false };
  const his = admin.status(bob);
  assert.is(his.kernels.length, 0);
  assert.equal(his.user, bob);
  assert.equal(his.totals, { running: 1, waiting: 0, idle: 0, asleep: 0 }, 'totals are no secret');
  assert.is(
    his.hosts.reduce((sum, { gpusRunning = 0 }) => sum + gpusRunning, 0),
    1,
  );
  assert.is(admin.status(USER).kernels.length, 1);
});

test('only administrators and owners learn who is on a GPU', async () => {
  const kernel = await create(kit);
  new Client('s').attach(kit.controlPlane, kernel).run('hang');
  await until(() => kit.controlPlane.table.get(kernel)!.running !== undefined, 'it runs');
  const holdersFor = (user: typeof BOSS) => {
    const use = { totalMb: 8_192, runningMb: 0, idleMb: 0, outsideMb: 2_100 };
    const outsiders = [[{ pid: 7, name: 'python', user: 'dan', mb: 2_000 }]];
    kit.controlPlane.hosts.get('h4')!.gpuReport = { gpus: [use], outsiders, isStale: false };
    const holders = admin.status(user).gpuUsage!.gpus.flatMap((gpu) => gpu.holders);
    return holders.map((each) => `${each.state} ${each.user} ${each.pid} ${each.memoryMb}`);
  };
  const own = `running ${USER.id} undefined 0`;
  const unnamed = (mb: number): string => `outside undefined undefined ${mb}`;
  assert.equal(holdersFor(BOSS), [own, 'outside dan 7 2000', unnamed(100)]);
  assert.equal(holdersFor(USER), [own, unnamed(2_100)]);
  const bob = { id: 'bob', admin: false };
  assert.equal(holdersFor(bob), ['running undefined undefined 0', unnamed(2_100)]);
  assert.not.match(JSON.stringify(admin.status(bob)), new RegExp(`${kernel}|python|"dan"`));
});

test("an outside program's name has no arguments, even if the program put them there", () => {
  assert.is(
    describeExternalProcess(1, '/usr/bin/python train.py --key=/a/secret', 9).name,
    'python',
  );
});

test('a kernel that is kept after its shutdown is counted apart from the open ones', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  assert.is(admin.status(BOSS).keptKernels, 0);
  await kit.controlPlane.kernels.remove(kernel);
  const { keptKernels, totals } = admin.status(BOSS);
  assert.equal([keptKernels, totals!.idle], [1, 0]);
});

test('a replica moves to the host that has none', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  await allReady(kernel);
  const live = kit.controlPlane.table.get(kernel)!;
  const before = [...live.members.values()];
  const free = kit.agents.hosts.find((id) => !before.some(({ host }) => host === id))!;
  const answer = await admin.migrate(kernel, { to: free });
  assert.is(answer.to, free);
  assert.ok(before.some(({ host }) => host === answer.from));
  await until(() => live.members.size === 3, 'the old one is gone');
  assert.ok([...live.members.values()].some(({ host }) => host === free));
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

test('migrate is refused when there are only as many hosts as replicas', async () => {
  stopKit(kit);
  start(3);
  const kernel = await create(kit);
  await allReady(kernel);
  const refused = await admin.migrate(kernel, {}).catch((error: NbosError) => error);
  assert.ok(refused instanceof NbosError);
  assert.is(refused.code, 'migrate-refused');
  assert.match(refused.message, /3 hosts for 3 replicas/);
});

test('status names GPUs that are out of use, and hosts that are reserved or suspect', async () => {
  const { loop, hosts } = kit.controlPlane;
  await until(() => hosts.isUp('h1') && hosts.isUp('h2'), 'hosts are up');
  const { number } = hosts.get('h1')!;
  loop.post({ kind: 'device-excluded', host: number, device: 1, reason: 'operator' });
  loop.core.state.hosts[number]!.reservedFor = 7;
  hosts.get('h2')!.isSuspect = true;
  const [h1, h2] = admin.status(BOSS).hosts;
  loop.core.state.hosts[number]!.reservedFor = -1;
  hosts.get('h2')!.isSuspect = false;
  assert.equal(h1!.excludedGpus, [1]);
  assert.equal([h1!.isReserved, h2!.isSuspect], [true, true]);
  assert.is(h2!.excludedGpus, undefined);
});

test('migrate and fault reject unknown kernels, replicas and hosts with request-invalid', async () => {
  const kernel = await create(kit);
  const wrong = [
    () => admin.migrate('nobody', {}),
    () => admin.migrate(kernel, { replica: 'x/99' }),
    () => admin.migrate(kernel, { to: 'h99' }),
    () => admin.fault({ fault: 'disconnect-host', host: 'h99' }),
    () => admin.fault({ fault: 'fail-next', kernel: 'nobody' }),
  ];
  for (const ask of wrong) {
    const error = await ask().catch((thrown: NbosError) => thrown);
    assert.ok(error instanceof NbosError);
    assert.is(error.code, 'request-invalid');
  }
});

test('faults go to the agents that they concern', async () => {
  const kernel = await create(kit);
  await allReady(kernel);
  await admin.fault({ fault: 'yield-next', kernel, times: 2 });
  await admin.fault({ fault: 'kill-replica', kernel });
  await admin.fault({ fault: 'slow-host', host: 'h2', delayMs: 5 });
  const kinds = kit.agents.requests.flatMap((request) =>
    request.t === 'fault' ? [request.fault.kind] : [],
  );
  assert.equal(kinds, ['yield-next', 'yield-next', 'yield-next', 'kill-replica', 'slow']);
  await admin.fault({ fault: 'move-every-cell', on: true });
  assert.ok(kit.controlPlane.moveEveryCell);
});

test('cellsOf and outputsOf return the cells of a kernel and their outputs', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const done = client.run('print 1', { cellId: 'c1' });
  const failed = client.run('fail');
  await client.reply(done);
  await client.reply(failed);
  const running = client.run('hang');
  await until(() => kit.controlPlane.table.get(kernel)!.running !== undefined, 'it runs');
  const records = admin.cellsOf(kernel);
  assert.equal(
    records.map(({ msgId, state, code, count }) => [msgId, state, code, count]),
    [
      [done, 'ok', 'print 1', 1],
      [failed, 'error', 'fail', 2],
      [running, 'running', 'hang', 3],
    ],
  );
  assert.is(records[0]!.cellId, 'c1');
  const outputs = kit.controlPlane.kernels.outputsOf(kernel, done);
  assert.equal(outputs, [{ output_type: 'stream', name: 'stdout', text: '0\n' }]);
  assert.is(kit.controlPlane.kernels.outputsOf(kernel, 'unknown'), undefined);
});

test('a gateway drain waits for running cells, and refuses new cells and kernels', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const running = client.run('hang');
  await until(() => kit.controlPlane.table.get(kernel)!.running !== undefined, 'it runs');
  const drained = admin.drain();
  assert.ok(admin.health().draining);
  assert.is((await client.reply(client.run('print 1')))['ename'], 'CellRejected');
  kit.agents.end(kernel);
  assert.is((await drained).running, 0);
  assert.is((await client.reply(running))['status'], 'ok');
  const refused = await create(kit).catch((error: Error) => error);
  assert.match(String(refused), /shutting down/);
});

test('the key of a host that has never joined can be revoked', async () => {
  assert.is((await admin.revokeHost('h9')).note, 'its key was revoked');
});

test('status says that GPU leases are not enforced when a host finds that out late', async () => {
  await create(kit);
  const vitals = { diskFreeBytes: 1, syncMs: 0, loopLateMs: 0, memoryBytes: 1, stopped: 0 };
  kit.controlPlane.hosts.heartbeat('h1', [], { ...vitals, unguardedGpus: 'no cgroup' });
  assert.is(admin.status(BOSS).hosts[0]!.unguardedGpus, 'no cgroup');
});

async function kill(hosts: readonly string[]): Promise<void> {
  for (const host of hosts) kit.agents.kill(host);
  await until(() => !hosts.some((host) => kit.controlPlane.hosts.isUp(host)), 'they are lost');
}

test('the status of a new kernel says that it lacks hosts, and counts lost hosts once', async () => {
  await create(kit);
  await kill(['h1', 'h2', 'h3', 'h4']);
  const created = create(kit);
  await until(() => admin.status(BOSS).kernels.length === 2, 'it waits');
  assert.match(admin.status(BOSS).kernels[1]!.hostShortage!, /needs 1 host .*; 0 of 4 hosts/);
  kit.agents.hello('h3');
  await created;
  assert.is(admin.status(BOSS).kernels[1]!.hostShortage, undefined);
});

test('a kernel that is recovered on the only host runs there, and the status counts its replicas', async () => {
  stopKit(kit);
  start(3);
  const id = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, id);
  await client.reply(client.run('print 1'));
  kit.agents.save(id);
  await kill(['h2', 'h3']);
  assert.is(admin.status(BOSS).kernels[0]!.hostShortage, undefined, 'it needs recovery first');
  assert.is((await admin.recover(id, { from: 'store' })).hostShortage, undefined);
  assert.is((await client.reply(client.run('print 2')))['status'], 'ok');
  assert.match(statusText(admin.status(BOSS)), '1 kernel with 1 of 3 replicas');
});

test('a host is removed only when no kernel needs it, and then leaves the list', async () => {
  const kernel = await create(kit);
  await allReady(kernel);
  const [first, second, third] = [...kit.agents.groups.get(kernel)!.addresses.values()];
  const spare = kit.agents.hosts.find((host) => ![first, second, third].includes(host))!;
  for (const host of [spare, third!]) kit.agents.kill(host);
  await until(() => !kit.controlPlane.hosts.isUp(third!), 'a replica is lost');
  const refusal = await admin.removeHost(second!).catch(({ message }) => message);
  assert.match(refusal, `cannot go on without it: ${kernel.slice(0, 8)}`);
  await admin.removeHost(third!);
  assert.not(admin.status(BOSS).hosts.some(({ id }) => id === third));
});

test.run();
