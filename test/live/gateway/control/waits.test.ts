import * as assert from 'uvu/assert';
import { fairPolicy } from '../../../../core/policies/fair.ts';
import { notebookosPolicy } from '../../../../core/policies/notebookos.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import { jupyterMessageToFrames } from '../../../../live/protocol/wire/codec.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite('what a waiting cell is told');
let kit: Kit;
test.after.each(() => stopKit(kit));

function start(config: KitOptions['config'] = {}, more: KitOptions = {}): void {
  const usual = { replicas: 1, prewarmPool: 'none', parkMs: 0, unparkMs: 0 } as const;
  kit = startKit({ hosts: 1, policy: fairPolicy, config: { ...usual, ...config }, ...more });
}

/** A new notebook of this user, with a cell that wants both GPUs and does not end. */
async function training(user: string, hint = '') {
  const about = { path: `${user}.ipynb`, name: user, type: 'notebook', id: user, env: {} };
  const owner = { id: user, admin: false };
  const { id } = await kit.controlPlane.kernels.create({ spec: 'python3', user: owner, ...about });
  const client = new Client(user).attach(kit.controlPlane, id);
  client.run(`# nbos: gpus=2 ${hint}\nhang`, { cellId: 'a' });
  const kernel = kit.controlPlane.table.get(id)!;
  const [cell] = kernel.cells.values();
  await pause(1_000);
  const run = () => kit.agents.groups.get(id)!.run;
  const message = (type: string, content = {}) =>
    buildMessage({ header: newHeader(type, id), content });
  return {
    client,
    runs: (): boolean => run()?.isSuspended === false,
    end: (fails = false): void => run()!.end(fails),
    say: (type: string, content: object): void =>
      kit.agents.output(id, run()!.start, message(type, content)),
    prompt: (): void => {
      const head = {
        t: 'from-kernel',
        kernel: id,
        member: kernel.executor,
        channel: 'stdin',
      } as const;
      kit.controlPlane.notice('h1', head, jupyterMessageToFrames(message('input_request')));
    },
    /** The texts under the cell, as a notebook shows them. */
    shown: (): string[] =>
      kernel.clients.replay
        .outputsOf(cell!.cell)
        .outputs()
        .map((each) =>
          String('data' in each ? each.data['text/plain'] : 'text' in each && each.text),
        )
        .filter(Boolean),
  };
}

test('the idle of another request repeats busy only once a cell is shown as waiting', async () => {
  start();
  const id = await create(kit);
  const client = new Client('bob').attach(kit.controlPlane, id);
  client.run('hang');
  await until(() => kit.agents.runs.size === 1, 'the first cell runs');
  const outsideCells = { ...kit.agents.groups.get(id)!.run!.start, cell: -1 };
  kit.agents.end(id);
  await training('cid');
  const waiting = client.run('print 1', { cellId: 'b' });
  const busyAfterIdle = async (): Promise<number> => {
    const before = client.received.length;
    const idle = { header: newHeader('status', id), content: { execution_state: 'idle' } };
    kit.agents.output(id, outsideCells, buildMessage(idle));
    await until(() => client.received.length > before, 'the idle arrives');
    return client.of(waiting, 'status').length;
  };
  assert.is(await busyAfterIdle(), 0);
  await until(() => client.noteKinds.includes('waiting'), 'the cell is shown as waiting');
  assert.is(client.of(waiting, 'status').length, 1);
  assert.is(await busyAfterIdle(), 2);
});

test('the notice of a cell that asked for its GPUs has one line, and promises no time', async () => {
  start({ timeSliceMs: 20_000 });
  await training('ann');
  const [bob, cid] = [await training('bob'), await training('cid')];
  await pause(3_000);
  const cause = 'A running cell may finish its time slice first.';
  const [first, ...more] = bob.shown()[0]!.split('\n');
  assert.is(first, `NotebookOS: waiting for 2 GPUs, number 1 in line. ${cause}`);
  assert.equal(more, []);
  assert.match(cid.shown()[0]!, 'number 2 in line');
  assert.not.match(cid.shown()[0]!, /\b(ann|bob)\b/);
  await until(bob.runs, 'the first has its turn', 20_000);
  await until(cid.runs, 'the second has its turn', 24_000);
});

test('a heavy user is told so, by a notice that changes no decision', async () => {
  start({ timeSliceMs: 2_000 });
  const ann = await training('ann');
  await pause(15_000);
  await training('bob');
  await pause(2_000);
  const [text] = ann.shown();
  assert.match(text!, 'You have used more GPU time lately than a user who is running.');
  assert.is(text!.split('\n').length, 2);
  const { core } = kit.controlPlane.loop;
  const before = core.snapshot();
  for (const { running } of kit.controlPlane.table)
    kit.controlPlane.suspensionNotices.linesOf(running!);
  assert.equal(core.snapshot(), before);
  await pause(28_000);
  assert.not.ok(ann.runs());
  await until(ann.runs, 'her turn comes', 12_000);
});

for (const [user, hint, config, policy, expected] of [
  ['bob', '', {}, notebookosPolicy, /keep their GPUs until they end\./],
  ['bob', 'background', {}, fairPolicy, /would otherwise be idle\./],
  ['bob', '', { userPriorities: { ann: 1 } }, fairPolicy, /lower priority/],
  ['ann', '', {}, fairPolicy, /may finish its time slice first/],
] as const)
  test(`the notice of a waiting cell matches ${expected.source}`, async () => {
    start(config, { policy, witness: ({ quotas }) => ({ observers: [quotas.observe] }) });
    await training('ann');
    const waiting = await training(user, hint);
    await pause(3_000);
    assert.match(waiting.shown()[0]!, expected);
  });

test('a cell that has given way to its own user is told so', async () => {
  start({ timeSliceMs: 2_000 }, { witness: ({ quotas }) => ({ observers: [quotas.observe] }) });
  const first = await training('ann');
  await training('ann');
  await pause(5_000);
  assert.match(first.shown()[0]!, 'Your other cells or jobs have the GPUs.');
});

for (const laterMs of [1_000, 31_000])
  test(`the notice follows the output; an error comes ${laterMs} ms after the resumption`, async () => {
    start();
    const ann = await training('ann', 'background');
    for (const text of ['one', 'two']) {
      ann.say('stream', { name: 'stdout', text });
      const bob = await training('bob');
      assert.match(ann.shown().at(-1)!, /suspended for .* so far/);
      bob.end();
      await pause(1_000);
    }
    await pause(laterMs);
    ann.end(true);
    await pause(1_000);
    const [one, two, summary, hint = ''] = ann.shown();
    assert.equal([one, two], ['one', 'two']);
    assert.match(summary!, 'was suspended 2 times');
    assert.is(hint.includes('before this error'), laterMs === 1_000);
  });

test('a cell at a prompt gives way at once, and asks for its GPUs only when answered', async () => {
  start({ timeSliceMs: 5_000, starvationMs: 8_000 });
  const ann = await training('ann');
  ann.prompt();
  const bob = await training('bob');
  assert.ok(bob.runs());
  await pause(10_000);
  assert.ok(bob.runs());
  assert.match(ann.shown()[0]!, 'while it waits for you');
  ann.client.ask('input_reply', { value: '' }, {}, 'stdin');
  await until(ann.runs, 'it continues', 1_000);
  await pause(3_000);
  assert.ok(ann.runs(), 'it has a time slice');
  kit.controlPlane.loop.core.check();
});

test('a cell at a breakpoint gives way whenever the debugger is quiet', async () => {
  start();
  const ann = await training('ann');
  await training('bob', 'background');
  ann.say('debug_event', { event: 'stopped' });
  for (const command of ['variables', 'continue']) {
    await until(() => !ann.runs(), 'it gives way', 3_000);
    await pause(500);
    ann.client.ask('debug_request', { command }, {}, 'control');
    await until(ann.runs, 'it can answer', 1_000);
  }
  ann.say('debug_event', { event: 'continued' });
  await pause(5_000);
  assert.ok(ann.runs());
});

test('the notices of a wait and of its end have their kinds', async () => {
  start();
  const [ann, bob] = [await training('ann'), await training('bob')];
  await until(() => bob.shown().length > 0, 'bob is told');
  ann.end();
  await until(bob.runs, 'his cell runs');
  await pause(1_000);
  assert.equal([...new Set(bob.client.noteKinds)], ['waiting', 'over']);
});

test('a cell on a drained server is not advised to take fewer GPUs', async () => {
  start();
  const { client, end } = await training('ann');
  end();
  await pause(1_000);
  const { drains, hosts } = kit.controlPlane;
  drains.begin(hosts.get('h1')!);
  const cell = client.run('print 1', { cellId: 'b' });
  await until(() => client.of(cell, 'display_data').length > 0, 'it is told');
  const told = JSON.stringify(client.of(cell, 'display_data'));
  assert.match(told, 'out of service');
  assert.not.match(told, '%%gpus');
});

test('GPUs that a host lacks add no GPU-hours', async () => {
  start({ gpusPerHost: 8 });
  const ann = await training('ann');
  ann.end();
  await pause(100);
  const { totals } = kit.controlPlane.loop.core.state;
  assert.is(totals.provisionedGpuMs, 2_000 * totals.hostMs);
  assert.is(totals.usedHostGpuMs, totals.allocatedGpuMs);
});

test.run();
