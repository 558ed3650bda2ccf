import * as assert from 'uvu/assert';
import { hostsText } from '../../../../cli/live/inspect/status-text.ts';
import type { PartialConfig } from '../../../../core/config/options.ts';
import { hostStatus } from '../../../../live/gateway/control/hosts/status.ts';
import { JOB_REQUEST_SCHEMA } from '../../../../live/gateway/jobs/job-record.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import { scratchFolder } from '../../../traces/scratch.ts';
import { JobsDisk, jobsOver } from '../jobs/jobs-kit.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  type KitOptions,
  pause,
  stopKit,
  storedList,
  USER,
  until,
} from './control-plane-kit.ts';
import { FakeAgents } from './fake-agents.ts';
import { CLOUD_LIMITS, FakeCloud } from './fake-cloud.ts';

const test = virtualSuite();
const CONFIG = { bufferHosts: 0, scaleIntervalMs: 200, scaleInHoldMs: 1_000 };
let kit: Kit;
let cloud: FakeCloud;
let options: KitOptions;

function start(own: string[], config: PartialConfig = {}): void {
  const agents = new FakeAgents(config.hosts ?? 4, 250);
  cloud = new FakeCloud(agents, own);
  options = {
    known: own,
    provisioner: cloud.provisioner,
    config: { ...CONFIG, minHosts: own.length, ...config },
    limits: { ...CLOUD_LIMITS, beatMs: 250, suspectMs: 600, patienceLeastMs: 900 },
    files: { archived: storedList() },
  };
  kit = { agents, controlPlane: controlPlaneOver(agents, options) };
  agents.connect(kit.controlPlane, own);
}

function restart(connected: string[]): void {
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, options);
  kit.agents.connect(kit.controlPlane, connected);
}

test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
  assert.equal(cloud.wrongCalls, []);
});

async function begin(code: string) {
  const id = await create(kit);
  const client = new Client(id).attach(kit.controlPlane, id);
  return { id, client, cell: client.run(code) };
}

async function run(code: string): Promise<string> {
  const { id, client, cell } = await begin(code);
  assert.is((await client.reply(cell))['status'], 'ok');
  return id;
}

const noteOf = (id: string): string =>
  hostStatus(kit.controlPlane, kit.controlPlane.hosts.get(id)!).note;
const allReleased = (): Promise<void> => until(() => cloud.rented.size === 0, 'nothing is rented');

test('one small cell rents one machine', async () => {
  start([]);
  await run('print 1');
  await pause(5_000);
  assert.equal(cloud.calls, ['up h1']);
  assert.match(noteOf('h1'), /^rented since \d{4}-/);
});

test('with one of three own servers dead, nothing is rented for the standbys', async () => {
  start(['h1', 'h2', 'h3'], { minHosts: 1 });
  await run('set a');
  kit.agents.kill('h3');
  await pause(5_000);
  await run('set b');
  assert.equal(cloud.calls, []);
});

/** Leaves a kernel with two replicas on own servers, and its last cell's on the rented h4. */
async function spillOver(hosts = 4) {
  start(['h1', 'h2', 'h3'], { hosts, minHosts: 1, gpusPerHost: 4 });
  const { id, client, cell } = await begin('set score');
  await client.reply(cell);
  kit.agents.kill('h3');
  await until(() => !kit.controlPlane.hosts.isUp('h3'), 'h3 is lost');
  kit.agents.gpus = 4;
  const runs = async (code: string): Promise<void> =>
    assert.is((await client.reply(client.run(code)))['status'], 'ok');
  await runs('%%gpus 4\nset model');
  assert.equal(cloud.calls, ['up h4']);
  return { id, client, runs, kernel: kit.controlPlane.table.get(id)! };
}

for (const state of ['idle', 'hibernated', 'drained'])
  test(`the third replica keeps no machine rented: ${state}`, async () => {
    const { id, runs, kernel } = await spillOver();
    const { lifecycle, drains, hosts } = kit.controlPlane;
    if (state === 'hibernated') await lifecycle.hibernate(kernel, false);
    if (state === 'drained') drains.begin(hosts.get('h4')!);
    await allReleased();
    assert.ok(kernel.isHibernatedOrArchived, 'the variables were saved first');
    await runs('print 1');
    assert.equal(cloud.calls, ['up h4', 'down h4']);
    await until(() => !hosts.isHeard('h4'), 'its last heartbeat has expired');
    assert.ok(hostStatus(kit.controlPlane, hosts.get('h4')!).isRetired);
    await runs('%%gpus 4\nprint 1');
    await allReleased();
    kit.agents.gpus = 2;
    restart(['h1', 'h2']);
    await kit.controlPlane.recovery.done;
    kit.agents.hello('h3');
    const group = kit.agents.groups.get(id)!;
    await until(() => group.addresses.size === 3, 'the kernel has three replicas again');
    assert.equal([...group.log.units.keys()].sort(), ['model', 'score']);
  });

test('a kernel with an untested library keeps its machine until it hibernates', async () => {
  const { id, kernel } = await spillOver();
  await pause(20);
  const report = { ...kernel.report, hasUntested: true, savedMs: 0 } as const;
  kit.controlPlane.notice('h4', { ...report, t: 'kernel-state', kernel: id }, []);
  await pause(10_000);
  assert.match(noteOf('h4'), `stays until the kernels ${id.slice(0, 8)} hibernate`);
  await kit.controlPlane.lifecycle.hibernate(kernel, false);
  await allReleased();
});

test('a standby leaves its rented machine while the kernel trains on an own server', async () => {
  const { id, client, kernel } = await spillOver();
  const { drains, hosts } = kit.controlPlane;
  drains.begin(hosts.get('h4')!);
  const training = client.run('%%gpus 1\nhang');
  await until(() => kernel.running !== undefined, 'the training runs');
  drains.end(hosts.get('h4')!);
  await allReleased();
  kit.agents.end(id);
  assert.is((await client.reply(training))['status'], 'ok');
});

test("a machine stays while the kernel's majority needs its replica", async () => {
  const { runs } = await spillOver();
  kit.agents.kill('h2');
  await pause(10_000);
  assert.equal(cloud.calls, ['up h4']);
  await runs('print 1');
});

test('a hibernated kernel whose majority is on rented machines moves to the store', async () => {
  const { id, client, runs, kernel } = await spillOver(5);
  const { drains, hosts, kernels, lifecycle } = kit.controlPlane;
  const training = client.run('%%gpus 4\nhang');
  const other = await begin('%%gpus 4\nhang');
  drains.begin(hosts.get('h2')!);
  await until(() => !hosts.isUp('h2'), 'a standby has moved to a second rented machine');
  await kernels.remove(other.id, true);
  kit.agents.end(id);
  await client.reply(training);
  await lifecycle.hibernate(kernel, false);
  await allReleased();
  await runs('print 1');
  assert.ok(kit.agents.groups.get(id)!.log.units.has('model'));
});

test('a revoked server leaves its place to a rented machine', async () => {
  start(['h1', 'h2', 'h3', 'h4']);
  const { hosts, provisioning } = kit.controlPlane;
  assert.equal(provisioning.rentals!.available(), []);
  hosts.revoke('h3');
  assert.equal(provisioning.rentals!.available(), ['h5']);
});

test('after a rush the rented machine goes, although the own server was idle first', async () => {
  start(['h1']);
  const first = await begin('%%gpus 2\nhang');
  await pause(2_000);
  assert.equal(cloud.calls, [], 'nobody waits yet');
  const second = await begin('%%gpus 2\nhang');
  await until(() => kit.agents.begun.size === 2, 'both run');
  await kit.controlPlane.kernels.remove(first.id, true);
  await pause(3_000);
  kit.agents.end(second.id);
  await allReleased();
  assert.equal(cloud.calls, ['up h2', 'down h2']);
  assert.is((await second.client.reply(second.client.run('print 1')))['status'], 'ok');
});

test('a failed down is shown, and repeated by the next gateway', async () => {
  start([]);
  cloud.fault = 'down fails';
  await kit.controlPlane.kernels.remove(await run('print 1'), true);
  await until(() => cloud.calls.length > 3, 'it is repeated');
  restart([]);
  assert.match(noteOf('h1'), /rented since .*until down succeeds; try again later/);
  cloud.fault = undefined;
  await allReleased();
});

test("a machine whose agent has crashed stays only while it has a kernel's last copy", async () => {
  start([]);
  const id = await run('set score');
  kit.agents.kill('h1');
  await pause(10_000);
  assert.equal([...cloud.rented.keys()], ['h1']);
  assert.match(noteOf('h1'), `kept for the kernels ${id.slice(0, 8)}`);
  await kit.controlPlane.kernels.remove(id, true);
  await allReleased();
});

test("a new gateway keeps a silent machine that has a kernel's only copy", async () => {
  start([], { minHosts: 1 });
  const id = await run('set score');
  kit.agents.cut('h1', true);
  restart([]);
  await pause(60_000);
  assert.not.ok(cloud.calls.includes('down h1'));
  assert.match(noteOf('h1'), `kept for the kernels ${id.slice(0, 8)}`);
  kit.agents.cut('h1', false);
  kit.agents.hello('h1');
  await until(() => kit.controlPlane.table.get(id) !== undefined, 'the kernel is known');
  await kit.controlPlane.kernels.remove(id, true);
  await until(() => cloud.file.read()!.machines[0]!.kernels!.length === 0, 'none is listed');
});

for (const fault of ['up fails late', 'no agent starts'] as const)
  test(`a machine is given back if ${fault}`, async () => {
    start([], { minHosts: 1 });
    cloud.fault = fault;
    await until(() => cloud.calls.length === 2, 'it is given up');
    assert.equal(cloud.calls, ['up h1', 'down h1']);
    assert.match(noteOf('h1'), /no answer|no agent of h1/);
    cloud.fault = undefined;
    await run('print 1');
  });

test('nothing is rented that cannot be stored', async () => {
  start([], { minHosts: 1 });
  cloud.file.write = () => {
    throw new Error('no space left');
  };
  await pause(3_000);
  assert.equal(cloud.calls, []);
  assert.match(noteOf('h1'), 'no space left');
});

test('a machine that a gateway of 0.5.0 has rented is still released', async () => {
  start([]);
  cloud.inherited = ['h3'];
  restart(['h3']);
  await until(() => cloud.calls.length > 0, 'it is released');
  assert.equal(cloud.calls, ['down h3']);
});

test('a cell rents the type that it asks for, and a machine with other GPUs is given back', async () => {
  const size = {
    gpus: 1,
    cpuMillis: 8_000,
    memoryMb: 61_000,
    vramMb: 24_000,
    speed: 1,
    maxHosts: 2,
    pricePerHour: 1,
  };
  start(['h1'], {
    hostTypes: ['L4', 'H100'].map((gpuType) => ({ ...size, name: `vm-${gpuType}`, gpuType })),
  });
  const sizesMb = { h1: [23_000], h2: [23_000], h3: [81_000], h4: [81_000] };
  const models = { 23000: 'NVIDIA L4', 81000: 'NVIDIA H100' };
  kit.agents.installGpus({ sizesMb, models, parkableMb: 0, drawModelMb: () => 600 });
  const { id } = await begin('%%gpus 1 H100\nhang');
  await until(() => cloud.calls.includes('down h2'), 'the L4 is given back');
  assert.match(noteOf('h2'), 'has 1 × NVIDIA L4 (22 GB), but hostTypes promises H100');
  assert.is(kit.agents.begun.size, 0);
  sizesMb.h2 = [81_000];
  await until(() => kit.agents.begun.size === 1, 'the cell runs');
  assert.is(
    cloud.rented.get(kit.controlPlane.table.get(id)!.servingReplica()!.host)?.type,
    'vm-H100',
  );
  assert.is(cloud.rented.size, 1);
});

test('renting stops after three machines that never join, says so, and can be resumed', async () => {
  start([]);
  cloud.fault = 'no agent starts';
  const jobs = jobsOver(kit.controlPlane, scratchFolder(), new JobsDisk());
  const ups = (): number => cloud.calls.filter((call) => call.startsWith('up')).length;
  try {
    const job = await jobs.submit(
      JOB_REQUEST_SCHEMA.parse({ command: ['exit', '0', '1'], gpus: 1 }),
      USER,
    );
    await pause(20 * CLOUD_LIMITS.provisionMs);
    assert.is(ups(), 3);
    assert.is(cloud.rented.size, 0);
    assert.match(job.status().reason, 'Renting has stopped');
  } finally {
    await jobs.close();
  }
  const report = (): string =>
    hostsText(kit.controlPlane.hosts.all().map((host) => hostStatus(kit.controlPlane, host)));
  assert.match(report(), /Renting has stopped.* no agent of h\d has joined.*\n.*nbos hosts resume/);

  restart([]);
  cloud.fault = undefined;
  const ran = run('print 1');
  await pause(2 * CLOUD_LIMITS.provisionMs);
  assert.is(ups(), 3, 'a restart does not resume');
  kit.controlPlane.provisioning.resumeRenting();
  await ran;
  assert.not.match(report(), 'Renting has stopped');
});

test('a cloud that refuses machines is asked again and again', async () => {
  start([], { minHosts: 1 });
  cloud.fault = 'up is refused';
  await until(() => cloud.calls.filter((call) => call.startsWith('up')).length > 4, 'five tries');
});

test.run();
