import * as assert from 'uvu/assert';
import { clusterUsage } from '../../../../core/gpus/usage.ts';
import { sharedPolicy } from '../../../../core/policies/shared.ts';
import { reportKeptGpus } from '../../../../live/gateway/control/hosts/gpus-held-between-cells.ts';
import { driverProblem, hostStatus } from '../../../../live/gateway/control/hosts/status.ts';
import {
  NOTEBOOK_REPLY_MSG_TYPE,
  NOTEBOOK_REQUEST_MSG_TYPE,
} from '../../../../live/protocol/api/notebook-status.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';
import { FakeGpus } from './fake-gpus.ts';

const test = virtualSuite('a cell that waits in an allocation');
const USES_GPU = '# reaches 1 cards\n';
const OPTIONS: KitOptions = {
  hosts: 1,
  policy: sharedPolicy,
  config: { gpusPerHost: 1, replicas: 1, timeSliceMs: 3_600_000 },
};
const ADVICE = /Another GPU is free/;
let kit: Kit;

const texts = ({ received }: Client): string[] =>
  received.map(({ content }) => JSON.stringify(content));

test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

/** Ann trains with 3 GB of 8, and Bob's cell waits for 7 GB. */
async function crowded() {
  kit = startKit(OPTIONS);
  kit.agents.installGpus({
    sizesMb: { h1: [8_000] },
    parkableMb: 90_000,
    drawModelMb: () => 3_000,
  });
  const [ann, bob] = [await create(kit), await create(kit)];
  new Client(ann).attach(kit.controlPlane, ann).run(`${USES_GPU}hang`);
  await pause(5_000);
  const client = new Client(bob).attach(kit.controlPlane, bob);
  const cell = client.run(`${USES_GPU}slow 10 7000`, { cellId: 'a' });
  await pause(10_000);
  const notices = (): string =>
    JSON.stringify(['display_data', 'update_display_data'].map((type) => client.of(cell, type)));
  return { ann, bob, client, cell, notices };
}

test('a cell that waits for GPU memory says why, stays on its GPU, and continues later', async () => {
  const { ann, client, cell, notices } = await crowded();
  assert.match(notices(), /waiting \d+ s so far for GPU memory that other cells hold/);
  assert.not.ok(kit.agents.requests.some(({ t }) => t === 'suspend-cell'));
  kit.agents.end(ann);
  assert.is((await client.reply(cell))['status'], 'ok');
  assert.match(notices(), /this cell waited \d+ s for GPU memory/);
});

test('clusterUsage lists a waiting cell with all the GPU memory that it needs', async () => {
  await crowded();
  const { state } = kit.controlPlane.loop.core;
  assert.is(clusterUsage(state, state.now).waiting[0]!.neededMb, 7_350, 'with its margin');
});

test('the JupyterLab toolbar shows that a cell waits for GPU memory', async () => {
  const { client } = await crowded();
  const asked = client.ask(NOTEBOOK_REQUEST_MSG_TYPE, {}, {}, 'control');
  assert.is((await client.reply(asked, NOTEBOOK_REPLY_MSG_TYPE))['waitsForMemory'], true);
});

test('a cell that its host hands back shows "started after" once, before its output', async () => {
  const { ann, bob } = await crowded();
  const cy = await create(kit);
  const client = new Client(cy).attach(kit.controlPlane, cy);
  const { drains, hosts } = kit.controlPlane;
  await pause(5_000);
  drains.begin(hosts.get('h1')!);
  const cell = client.run('%%gpus 1\nprint 1', { cellId: 'a' });
  await pause(10_000);
  drains.end(hosts.get('h1')!);
  await pause(10_000);
  kit.agents.end(ann);
  await kit.controlPlane.kernels.interrupt(bob);
  await client.reply(cell);
  const said = texts(client).filter((each) => /started after|"stdout"/.test(each));
  assert.equal(
    said.map((each) => each.includes('started after')),
    [true, false],
  );
});

test('a cell is listed on its GPU before it has memory there', async () => {
  kit = startKit(OPTIONS);
  kit.agents.installGpus({ sizesMb: { h1: [8_000] }, parkableMb: 0, drawModelMb: () => 3_000 });
  const id = await create(kit);
  new Client(id).attach(kit.controlPlane, id).run(`${USES_GPU}hang`);
  const { state } = kit.controlPlane.loop.core;
  await until(() => state.hosts[0]!.processes[0]?.claim !== undefined, 'it has a share');
  const [holder] = clusterUsage(state, state.now).gpus[0]!.holders;
  assert.equal([holder?.state, holder?.memoryMb], ['running', 0]);
});

test('a GPU driver error appears under the waiting cell, in the host status and the summary', async () => {
  const { notices } = await crowded();
  const { controlPlane } = kit;
  const notice = controlPlane.notice.bind(controlPlane);
  const driverError = 'Driver/library version mismatch';
  controlPlane.notice = (host, said, frames) =>
    notice(host, said.t === 'agent-beat' ? { ...said, driverError } : said, frames);
  await pause(3_000);
  assert.match(notices(), /Host h1 cannot read its GPU driver.*version mismatch/);
  const status = hostStatus(controlPlane, controlPlane.hosts.get('h1')!);
  assert.match(status.note, driverError);
  assert.match(driverProblem(status)[0]!.what, driverError);
});

/** Ann's and Bob's notebooks are on one GPU, and Cy's idle one is on the other. */
async function besideIdleGpu(timeSliceMs: number) {
  kit = startKit({ ...OPTIONS, config: { gpusPerHost: 2, replicas: 1, timeSliceMs } });
  const sizesMb = [1_000, 2_000, 1_000];
  kit.agents.installGpus({
    sizesMb: { h1: [8_000, 8_000] },
    parkableMb: 90_000,
    drawModelMb: () => sizesMb.shift() ?? 3_000,
  });
  const open = async () => {
    const id = await create(kit);
    const client = new Client(id).attach(kit.controlPlane, id);
    await client.reply(client.run(`${USES_GPU}print 1`));
    await pause(2_000);
    const gpu = (): number => kit.agents.kept.get(`h1 ${id}`)!.cards[0]!;
    return { id, client, gpu, isAdvised: () => ADVICE.test(JSON.stringify(texts(client))) };
  };
  const [ann, , bob] = [await open(), await open(), await open()];
  assert.is(ann.gpu(), bob.gpu());
  ann.client.run(`${USES_GPU}hang`, { cellId: 'a' });
  await pause(30_000);
  const cell = bob.client.run(`${USES_GPU}slow 9000000 7000`, { cellId: 'a' });
  await pause(10_000);
  return { ann, bob, cell };
}

for (const [when, timeSliceMs] of [
  ['waits', 3_600_000],
  ['has its turn', 2_000],
] as const)
  test(`the cell that has run least, and ${when}, is told of a free GPU and moves on a rerun`, async () => {
    const { ann, bob, cell } = await besideIdleGpu(timeSliceMs);
    assert.equal([ann.isAdvised(), bob.isAdvised()], [false, true]);
    await kit.controlPlane.kernels.interrupt(bob.id);
    await bob.client.reply(cell);
    await pause(1_000);
    bob.client.run(`${USES_GPU}hang`);
    await pause(3_000);
    assert.is.not(bob.gpu(), ann.gpu());
    assert.is(kit.controlPlane.loop.core.state.queue.size, 0);
  });

test('a waiting cell is told that an unsaved variable keeps it from moving to a free GPU', async () => {
  const { bob, cell } = await besideIdleGpu(3_600_000);
  await kit.controlPlane.kernels.interrupt(bob.id);
  await bob.client.reply(cell);
  Object.assign(kit.controlPlane.table.get(bob.id)!.report, { pinned: ['batches: a generator'] });
  const home = bob.gpu();
  bob.client.run(`${USES_GPU}slow 8000000 7000`, { cellId: 'a' });
  await pause(10_000);
  assert.is(bob.gpu(), home);
  assert.match(texts(bob.client).at(-1)!, /cannot move to the free GPU.*batches: a generator/);
});

test('a heartbeat from before a process has moved leaves its memory booked on the new GPU', async () => {
  const { ann, bob, cell } = await besideIdleGpu(3_600_000);
  await kit.controlPlane.kernels.interrupt(bob.id);
  await bob.client.reply(cell);
  await pause(3_000);
  const { loop, table } = kit.controlPlane;
  const kernel = table.get(bob.id)!;
  const position = [...kernel.members.values()][0]!.position!;
  assert.equal(position.kept!.cards, [ann.gpu()]);
  const booked: (readonly number[])[] = [];
  const { use } = FakeGpus.prototype;
  FakeGpus.prototype.use = function (...given) {
    reportKeptGpus(loop, kernel, 'h1', position);
    booked.push(
      loop.core.state.hosts[0]!.processes.find((each) => each.session === kernel.session)!.cards,
    );
    use.apply(this, given);
  };
  try {
    bob.client.run(`${USES_GPU}hang`);
    await pause(3_000);
  } finally {
    FakeGpus.prototype.use = use;
  }
  assert.equal(booked, [[1 - ann.gpu()]]);
});

test('a cell waits for memory on the GPU that its host chose, not on the planned one', async () => {
  const { ann, bob, cell } = await besideIdleGpu(3_600_000);
  await kit.controlPlane.kernels.interrupt(bob.id);
  await bob.client.reply(cell);
  const { use } = FakeGpus.prototype;
  FakeGpus.prototype.use = function (host, kernel, _, isResumed) {
    use.call(this, host, kernel, [ann.gpu()], isResumed);
  };
  try {
    bob.client.run(`${USES_GPU}slow 8000000 7000`);
    await pause(10_000);
  } finally {
    FakeGpus.prototype.use = use;
  }
  const { queue, executions } = kit.controlPlane.loop.core.state;
  assert.is(queue.size, 1);
  assert.equal(
    executions.slots.flatMap((each) => each?.suspensions || []),
    [1],
  );
});

test('interrupting a cell that waits for GPU memory ends it without suspending other cells', async () => {
  const { bob, client, cell } = await crowded();
  await kit.controlPlane.kernels.interrupt(bob);
  assert.is((await client.reply(cell))['status'], 'error');
  assert.not.ok(kit.agents.requests.some(({ t }) => t === 'suspend-cell'));
});

test('a cell keeps waiting for GPU memory across a gateway restart', async () => {
  const { ann, bob, cell } = await crowded();
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, OPTIONS);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  const client = new Client(bob).attach(kit.controlPlane, bob);
  await until(() => kit.controlPlane.loop.core.state.queue.size === 1, 'it is queued again');
  await pause(10_000);
  assert.is(kit.agents.groups.get(bob)!.run?.awaitedMb, 7_000);
  kit.agents.end(ann);
  assert.is((await client.reply(cell))['status'], 'ok');
});

test.run();
