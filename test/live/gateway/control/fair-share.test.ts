import * as assert from 'uvu/assert';
import { fairPolicy } from '../../../../core/policies/fair.ts';
import { notebookosPolicy } from '../../../../core/policies/notebookos.ts';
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

const test = virtualSuite('a suspended cell');
let kit: Kit;
test.after.each(() => stopKit(kit));

const PERSON = { cellId: 'a' };
const ALL = '# nbos: gpus=2\n';
const OPTIONS: KitOptions = {
  hosts: 1,
  policy: fairPolicy,
  witness: ({ quotas }) => ({ observers: [quotas.observe] }),
  config: { replicas: 1, prewarmPool: 'none', timeSliceMs: 60_000 },
};

async function notebook(name: string) {
  const id = await create(kit);
  return {
    id,
    client: new Client(name).attach(kit.controlPlane, id),
    run: () => kit.agents.groups.get(id)!.run,
  };
}

/** A training that has had its slice, and a neighbour's cell that has taken its GPUs. */
async function suspended(code = `${ALL}hang`) {
  kit = startKit(OPTIONS);
  const [long, quick] = [await notebook('long'), await notebook('quick')];
  const training = long.client.run(code, PERSON);
  await pause(61_000);
  const cell = quick.client.run(`${ALL}hang`, PERSON);
  await until(() => quick.run() !== undefined, 'the neighbour runs');
  assert.ok(long.run()!.isSuspended);
  return { long, quick, training, cell };
}

function lines(client: Client, parent: string): string[] {
  const shown = [...client.of(parent, 'display_data'), ...client.of(parent, 'update_display_data')];
  return shown.map(({ data }) => (data as Record<string, string>)['text/plain']!);
}

test('a suspended cell shows its wait, resumes later, and uses no GPU-hours meanwhile', async () => {
  const { long, quick, training } = await suspended();
  await pause(20_000);
  assert.match(
    lines(long.client, training).at(-1)!,
    /suspended for (18|19|20) s so far.*timeouts may expire/s,
  );
  const asked = long.client.ask('nbos_notebook_request', {}, {}, 'control');
  const toolbar = await long.client.reply(asked, 'nbos_notebook_reply');
  assert.equal([toolbar['state'], (toolbar['gpus'] as { held: number }).held], ['suspended', 0]);
  kit.agents.end(quick.id);
  await until(() => !long.run()!.isSuspended, 'it goes on');
  await until(
    () => /suspended once for other notebooks, for 20 s/.test(lines(long.client, training).at(-1)!),
    'it says so',
  );
  kit.agents.end(long.id);
  assert.is((await long.client.reply(training))['status'], 'ok');
  assert.equal([...kit.agents.runs.values()], [1, 1]);
  // Two GPUs for 61 s, and two for 20 s.
  assert.is(Math.round(kit.controlPlane.quotas.usageOf('ann').gpuHours.used * 3600), 162);
  assert.is(Math.round(kit.controlPlane.quotas.history().sinceStart.get('ann')!), 162);
});

test('a cell uses no GPU-hours while its allocation waits for neighbours', async () => {
  kit = startKit(OPTIONS);
  const { client, run } = await notebook('long');
  client.run(`${ALL}hang`, PERSON);
  await until(() => run() !== undefined, 'it runs');
  for (const awaitsRoom of [false, true, false]) {
    run()!.awaitsRoom = awaitsRoom;
    await pause(100_000);
  }
  const gpuSeconds = kit.controlPlane.quotas.usageOf('ann').gpuHours.used * 3600;
  assert.ok(Math.abs(gpuSeconds - 400) < 5, `${gpuSeconds}`);
});

test('a suspended cell can be interrupted without waiting for the time slice of another', async () => {
  const { long, quick, training, cell } = await suspended();
  await kit.controlPlane.kernels.interrupt(long.id);
  await until(() => long.client.of(training, 'execute_reply').length > 0, 'it stops', 5_000);
  await until(() => !quick.run()!.isSuspended, 'the neighbour goes on');
  kit.agents.end(quick.id);
  assert.is((await quick.client.reply(cell))['status'], 'ok');
});

test('a suspended cell gets time to stop after an interrupt, even with short time slices', async () => {
  kit = startKit({ ...OPTIONS, config: { ...OPTIONS.config, timeSliceMs: 500 } });
  const [long, quick] = [await notebook('long'), await notebook('quick')];
  long.client.run(`# nbos: gpus=2\n# nbos: background\nhang`, PERSON);
  await until(() => long.run() !== undefined, 'it runs');
  quick.client.run(`${ALL}hang`, PERSON);
  await until(() => quick.run() !== undefined, 'the neighbour runs');
  await kit.controlPlane.kernels.interrupt(long.id);
  // Its code does not stop at once.
  long.run()!.end = () => undefined;
  await until(() => !long.run()!.isSuspended, 'it goes on', 5_000);
  await pause(15_000);
  assert.not.ok(long.run()!.isSuspended);
  await pause(10_000);
  assert.ok(long.run()!.isSuspended);
});

test('a suspended cell can be interrupted by interrupt_request on the control channel', async () => {
  const { long, training } = await suspended();
  await long.client.reply(
    long.client.ask('interrupt_request', {}, {}, 'control'),
    'interrupt_reply',
  );
  await until(() => long.client.of(training, 'execute_reply').length > 0, 'it stops', 5_000);
});

test('a kernel restart ends its suspended cell, and does not suspend the other cell', async () => {
  const { long, quick, training } = await suspended();
  await kit.controlPlane.kernels.restart(long.id);
  assert.is.not((await long.client.reply(training))['status'], 'ok');
  assert.is(kit.controlPlane.loop.core.state.queue.size, 0);
  assert.not.ok(quick.run()!.isSuspended);
});

test('a suspended cell gets an error reply when its host is lost', async () => {
  const { long, training } = await suspended();
  kit.agents.kill('h1');
  await until(() => kit.controlPlane.loop.core.state.queue.size === 0, 'it is given up');
  kit.agents.hello('h1');
  assert.is((await long.client.reply(training))['status'], 'error');
});

for (const policy of [fairPolicy, notebookosPolicy])
  test(`the next gateway takes over a suspended cell, under ${policy.name}`, async () => {
    const { long, quick, training } = await suspended();
    kit.controlPlane.close();
    await pause(20);
    kit.controlPlane = controlPlaneOver(kit.agents, { ...OPTIONS, policy });
    kit.agents.connect(kit.controlPlane);
    await kit.controlPlane.recovery.done;
    const client = new Client('long').attach(kit.controlPlane, long.id);
    await pause(5_000);
    kit.controlPlane.loop.core.check();
    assert.equal([long.run()!.isSuspended, quick.run()!.isSuspended], [true, false]);
    kit.agents.end(quick.id);
    await until(() => !long.run()!.isSuspended, 'it goes on');
    kit.agents.end(long.id);
    assert.is((await client.reply(training))['status'], 'ok');
  });

test('a suspended cell is requeued if its resumption is refused, and counts as suspended once', async () => {
  const { long, quick, training } = await suspended();
  const { loop } = kit.controlPlane;
  const kinds: string[] = [];
  const post = loop.post.bind(loop);
  loop.post = (event) => {
    kinds.push(event.kind);
    if (event.kind === 'resumption-refused') kit.agents.lacksRoom = false;
    post(event);
  };
  kit.agents.lacksRoom = true;
  kit.agents.end(quick.id);
  await until(() => !long.run()!.isSuspended, 'it goes on');
  await pause(2_000);
  loop.core.check();
  assert.ok(kinds.includes('resumption-refused'));
  assert.match(lines(long.client, training).at(-1)!, 'was suspended once');
});

test('a suspended cell resumes on a host that is being drained', async () => {
  const { long, quick } = await suspended();
  kit.controlPlane.drains.begin(kit.controlPlane.hosts.get('h1')!);
  kit.agents.end(quick.id);
  await until(() => !long.run()!.isSuspended, 'it goes on');
});

test('the time that a cell is suspended does not count against maxCellMs', async () => {
  const { long, quick, training } = await suspended();
  kit.controlPlane.limits.maxCellMs = 90_000;
  await pause(50_000);
  kit.agents.end(quick.id);
  await pause(10_000);
  assert.equal(long.client.of(training, 'execute_reply'), []);
});

for (const isResumed of [false, true])
  test(`suspended time is not charged to maxCellMs if the gateway restarts ${isResumed ? 'after' : 'during'} the suspension`, async () => {
    const { long, quick } = await suspended();
    await pause(50_000);
    if (isResumed) kit.agents.end(quick.id);
    await pause(2_000);
    kit.controlPlane.close();
    kit.controlPlane = controlPlaneOver(kit.agents, { ...OPTIONS, limits: { maxCellMs: 90_000 } });
    kit.agents.connect(kit.controlPlane);
    await kit.controlPlane.recovery.done;
    await pause(2_000);
    if (!isResumed) kit.agents.end(quick.id);
    await pause(15_000);
    assert.ok(long.run(), 'it has run for less than 90 s');
    await pause(25_000);
    assert.not.ok(long.run(), 'it has run for more than 90 s');
  });

test('a suspended cell does not count against the GPU quota, and resumes only within it', async () => {
  kit = startKit({ ...OPTIONS, hosts: 2 });
  const [long, quick, other] = [await notebook('a'), await notebook('b'), await notebook('c')];
  const hostOf = ({ id }: typeof long) =>
    [...kit.controlPlane.table.get(id)!.members.values()][0]!.host;
  long.client.run(`# nbos: background\n${ALL}hang`, PERSON);
  other.client.run(`${ALL}hang`, PERSON);
  await pause(5_000);
  quick.client.run(`${ALL}hang`, PERSON);
  await until(() => long.run()?.isSuspended === true, 'the background cell gives way');
  await pause(5_000);
  const [neighbour, elsewhere] = hostOf(quick) === hostOf(long) ? [quick, other] : [other, quick];
  kit.controlPlane.quotas.set('ann', { gpus: 2 });
  kit.agents.end(neighbour.id);
  await pause(30_000);
  assert.ok(long.run()!.isSuspended, 'its own GPUs are free, but the limit is reached');
  kit.agents.end(elsewhere.id);
  await until(() => !long.run()!.isSuspended, 'it goes on');
  kit.controlPlane.loop.core.check();
});

test('weights and priorities reach the scheduler, and outlive the gateway with what was used', async () => {
  let stored: never | undefined;
  const files = {
    quotas: { read: () => stored, write: (state: unknown) => void (stored = state as never) },
  };
  kit = startKit({ ...OPTIONS, files, config: { ...OPTIONS.config, userWeights: { ann: 3 } } });
  const share = () => kit.controlPlane.loop.core.state.shares.get(0)!;
  const { client } = await notebook('long');
  assert.is(share().weight, 3);
  await client.reply(client.run(`${ALL}slow 20000`));
  kit.controlPlane.quotas.set('ann', { weight: 2, priority: -1 });
  assert.equal([share().weight, share().priority], [2, -1]);
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, { ...OPTIONS, files });
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  assert.equal([share().weight, share().priority, share().lately > 0], [2, -1, true]);
});

test('a process that cannot be parked keeps its cell running', async () => {
  kit = startKit({ ...OPTIONS, connected: [] });
  kit.agents.hello('h1');
  const [long, quick] = [await notebook('long'), await notebook('quick')];
  const training = long.client.run(`${ALL}# unparkable\nhang`, PERSON);
  await pause(61_000);
  const cell = quick.client.run(`${ALL}print 1`);
  await pause(30_000);
  assert.match(lines(long.client, training).join(), 'suspended: it has a process group');
  assert.equal(quick.client.of(cell, 'execute_reply'), []);
  assert.is(kit.agents.requests.filter(({ t }) => t === 'suspend-cell').length, 1);
  kit.agents.end(long.id);
  assert.is((await quick.client.reply(cell))['status'], 'ok');
});

test('a suspended cell keeps its duration and gives a reason after a gateway restart', async () => {
  const { long, quick } = await suspended();
  await pause(40_000);
  kit.controlPlane.close();
  kit.agents.end(quick.id);
  kit.controlPlane = controlPlaneOver(kit.agents, OPTIONS);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  await pause(100);
  const said = kit.controlPlane.suspensionNotices.linesOf(
    kit.controlPlane.table.get(long.id)!.running!,
  );
  assert.match(said.join(' '), /suspended for 4\d s so far. It gave way to other work/);
});

test.run();
