import * as assert from 'uvu/assert';
import { statusMessage } from '../../../../live/gateway/control/delivery/jupyter-replies.ts';
import type { GatewayLimits } from '../../../../live/gateway/limits.ts';
import {
  CELL_OUTPUTS_MSG_TYPE,
  NOTEBOOK_REPLY_MSG_TYPE,
  NOTEBOOK_REQUEST_MSG_TYPE,
  type NotebookControlRequest,
} from '../../../../live/protocol/api/notebook-status.ts';
import { buildMessage, encodeUtf8, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import { streamOutput } from '../../../support/stream-output.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  type Kit,
  newControlPlane,
  pause,
  startKit,
  stopKit,
  USER,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
test.after.each(() => stopKit(kit));

async function open(session: string, successor?: string) {
  const names = { path: '/elsewhere/my run.ipynb', name: '', type: '', id: '', successor };
  const { id } = await kit.controlPlane.kernels.create({
    spec: 'python3',
    user: USER,
    env: {},
    ...names,
  });
  return {
    id,
    client: new Client(session).attach(kit.controlPlane, id),
    kernel: kit.controlPlane.table.get(id)!,
  };
}

/** A notebook with a running cell and a queued one. */
async function training(queued = 'print 1', limits: Partial<GatewayLimits> = {}) {
  kit = startKit({ limits });
  const opened = await open('first');
  const cell = opened.client.run('hang', { cellId: 'a' });
  opened.client.run(queued, { cellId: 'b' });
  await until(() => opened.client.of(cell, 'execute_input').length > 0, 'it runs');
  return { ...opened, cell };
}

async function ask(client: Client, request: NotebookControlRequest) {
  const id = client.ask(NOTEBOOK_REQUEST_MSG_TYPE, request, {}, 'control');
  return {
    ...(await client.reply(id, NOTEBOOK_REPLY_MSG_TYPE)),
    ...client.of(id, CELL_OUTPUTS_MSG_TYPE)[0],
  };
}

async function nextCellText(client: Client): Promise<string> {
  const id = client.run('print 1', { cellId: 'c' });
  await client.reply(id);
  return client.text(id);
}

test('cells outlive a client that is gone, and the next page is told once', async () => {
  const { id, kernel } = await training();
  await kit.controlPlane.kernels.leave(id, 'gone', USER);
  kit.agents.end(id);
  await until(() => kernel.cellQueue.executed === 2 && kernel.cells.size === 0, 'both have run');
  const { client } = await open('second');
  const text = await nextCellText(client);
  assert.match(text, 'finished: [1] hang\n  finished: [2] print 1\n');
  assert.match(text, `nbos output ${id.slice(0, 8)} --into 'my run.ipynb'`);
  assert.is(await nextCellText(client), '0\n');
});

test("the note names a notebook of VS Code without its session's random ids", async () => {
  const { id, kernel } = await training();
  const path = `train-jvsc-${crypto.randomUUID().repeat(2)}.ipynb`;
  await kit.controlPlane.kernels.annotate(id, { path, name: '', type: 'notebook', id: 's' });
  await kit.controlPlane.kernels.leave(id, 'gone', USER);
  kit.agents.end(id);
  await until(() => kernel.cells.size === 0, 'both have run');
  assert.match(
    await nextCellText(new Client('second').attach(kit.controlPlane, id)),
    '--into train.ipynb',
  );
});

test('a shutdown stops cells, and the reopened notebook names them', async () => {
  const { id } = await training();
  await kit.controlPlane.kernels.leave(id, 'shutdown', USER);
  const { client } = await open('second');
  assert.match(String((await ask(client, {}))['loss']), '"[1] hang"');
  const text = await nextCellText(client);
  assert.match(text, /stopped the cell "\[1\] hang".*lost. 1 queued cell did not run/);
  assert.not.match(text, 'with its variables');
  assert.is((await ask(client, {}))['loss'], undefined);
});

for (const way of ['hint', 'toolbar'])
  test(`Jupyter's interrupt and shutdown spare cells that the ${way} has detached`, async () => {
    const { id, client, kernel } = await training(way === 'hint' ? '# nbos: detach\nx' : 'x');
    if (way === 'toolbar') await ask(client, { keepsRunning: true });
    await kit.controlPlane.kernels.interrupt(id, true);
    await kit.controlPlane.kernels.leave(id, 'shutdown', USER);
    await pause(5_000);
    assert.is(kernel.cells.size, 2);
    await kit.controlPlane.kernels.leave(id, 'shutdown', { id: 'root', admin: true });
    assert.is(kernel.cells.size, 0, "an admin's shutdown stops them");
  });

test('an interrupt without a shutdown reaches a detached cell', async () => {
  const { id, client, cell } = await training('# nbos: detach\nx');
  await kit.controlPlane.kernels.interrupt(id, true);
  assert.is((await client.reply(cell))['status'], 'error');
});

test("a killed batch client's cell ends", async () => {
  kit = startKit({
    locate: async () => ({ folder: { cwd: '/' }, notebook: undefined }),
  });
  const { id, client, kernel } = await open('batch');
  client.run('hang');
  await kit.controlPlane.kernels.leave(id, 'gone', USER);
  assert.ok(kernel.life.isDeleted);
});

test('by default, no timer interrupts a cell without a client, or ends its idle kernel', async () => {
  const { id, kernel } = await training('print 1');
  await kit.controlPlane.kernels.leave(id, 'gone', USER);
  const now = Date.now;
  let days = 0;
  Date.now = () => now() + days * 86_400_000;
  try {
    days = 100;
    await pause(30_000);
    assert.is(kernel.cells.size, 2);
    await kit.controlPlane.kernels.interrupt(id);
    await until(() => kernel.cells.size === 0, 'the cells have ended');
    days = 200;
    await pause(30_000);
    assert.equal([kernel.isRetained, kernel.life.isDeleted], [false, false]);
  } finally {
    Date.now = now;
  }
});

test('the limits on detached cells and kernels hold under the next gateway', async () => {
  const limits = { unattendedMs: 20_000, keepDetachedMs: 10_000 };
  const { id, kernel } = await training('print 1', limits);
  await pause(30_000);
  assert.is(kernel.cells.size, 2, 'time with a client does not count');
  await kit.controlPlane.kernels.leave(id, 'gone', USER);
  kit.controlPlane.close();
  kit.controlPlane = newControlPlane(kit.agents, {}, limits);
  kit.agents.connect(kit.controlPlane);
  await pause(15_000);
  const adopted = kit.controlPlane.table.get(id)!;
  assert.is(adopted.cells.size, 2);
  await pause(8_000);
  assert.equal([adopted.cells.size, adopted.isRetained], [0, false]);
  await pause(15_000);
  assert.ok(adopted.isRetained);
});

test('a page that reattaches gets all output of a long cell, until the notebook is saved', async () => {
  const { id, kernel, cell } = await training('print 1', { kernelReplayMessages: 20 });
  const say = (type: string, content: object) => {
    const message = buildMessage({ header: newHeader(type, id), content });
    kit.controlPlane.delivery.broadcast(kernel, message, kernel.running!.cell);
  };
  const loss = (text: string) => ({
    data: { 'text/plain': text },
    metadata: {},
    transient: { display_id: 'loss' },
  });
  say('display_data', loss('9'));
  say('stream', { name: 'stdout', text: 'begun\n' });
  for (let step = 1; step <= 100; step++) say('stream', { name: 'stdout', text: `${step} %\r` });
  say('update_display_data', loss('1'));
  const page = new Client('second').attach(kit.controlPlane, id);
  page.ask('kernel_info_request', {});
  const listed = async () =>
    ((await ask(page, { cells: true }))['cells'] as { cellId: string }[]).map((c) => c.cellId);
  assert.equal(await listed(), ['a', 'b']);
  assert.equal((await ask(page, { outputs: cell }))['messages'], [
    { type: 'display_data', content: loss('1') },
    { type: 'stream', content: { name: 'stdout', text: 'begun\n100 %\r' } },
  ]);
  kit.agents.end(id);
  assert.is(await nextCellText(page), '0\n');
  const { finished } = await ask(page, {});
  await page.reply(page.run('print 1', { cellId: 'during the save' }));
  await ask(page, { saved: finished as number });
  assert.equal(await listed(), ['during the save']);
});

for (const hasOutputs of [true, false])
  test(`a page learns whether the gateway has a lost cell's outputs: ${hasOutputs}`, async () => {
    const { id, cell } = await training();
    if (!hasOutputs) {
      kit.controlPlane.close();
      kit.agents.groups.get(id)!.outputs = [];
      kit.controlPlane = newControlPlane(kit.agents);
      kit.agents.connect(kit.controlPlane);
      await until(() => kit.controlPlane.table.get(id)?.running !== undefined, 'it is adopted');
    }
    await pause(1_000);
    kit.agents.die(id);
    await until(() => kit.controlPlane.table.get(id)!.cells.size === 0, 'it is lost');
    const page = new Client('second').attach(kit.controlPlane, id);
    assert.is((await ask(page, { outputs: cell }))['lacksStart'], hasOutputs ? undefined : true);
  });

test('output beyond the limit leaves a note in its place', async () => {
  const { id, kernel, cell } = await training('print 1', { kernelReplayBytes: 100_000 });
  for (let line = 0; line < 500; line++) {
    const content = { name: 'stdout', text: `<${line}>${'.'.repeat(1_000)}\n` };
    const message = buildMessage({ header: newHeader('stream', id), content });
    kit.controlPlane.delivery.broadcast(kernel, message, kernel.running!.cell);
  }
  assert.ok(kernel.clients.replay.bytes <= 100_000);
  assert.match(
    JSON.stringify(kit.controlPlane.kernels.outputsOf(id, cell)),
    /<0>.*missing here.*<499>/,
  );
});

test("a relay's restart keeps the notebook's choices", async () => {
  const { id, client } = await training();
  await ask(client, { gpus: 0.5, keepsRunning: true });
  await kit.controlPlane.kernels.remove(id, true, 'relay');
  assert.is((await open('other', 'other')).kernel.meta.cellNeed, undefined);
  const { meta } = (await open('second', 'relay')).kernel;
  assert.equal([meta.cellNeed?.gpuMillis, meta.keepsRunning], [500, true]);
});

test("the status of the gateway's own request is hidden while a cell runs", async () => {
  const { id, kernel, client } = await training();
  const { length } = client.received;
  const parent = encodeUtf8(JSON.stringify(newHeader('kernel_info_request', id)));
  const seq = kernel.clients.streams.expected(kernel.executor)!;
  const output = { member: kernel.executor, seq, after: seq - 1, cell: -1, attempt: 1 };
  kit.controlPlane.delivery.output(kernel, output, statusMessage(id, 'idle', parent));
  assert.equal(
    [kernel.clients.streams.expected(kernel.executor), client.received.length],
    [seq + 1, length],
  );
});

for (const endsMeanwhile of [false, true])
  test(`a page that follows a cell ${endsMeanwhile ? 'to its end ' : ''}gets each output once from the next gateway, and no note`, async () => {
    const { id, kernel, cell } = await training();
    const { start } = kit.agents.groups.get(id)!.run!;
    const parent = encodeUtf8(kernel.running!.submit.header);
    const print = (text: string) => kit.agents.output(id, start, streamOutput(text, parent, id));
    const pages = ['second', 'third'].map((each) => new Client(each).attach(kit.controlPlane, id));
    for (const page of pages) await ask(page, { cells: true });
    print('before ');
    await pause(1_000);
    kit.controlPlane.close();
    print('meanwhile');
    kit.controlPlane = newControlPlane(kit.agents);
    kit.agents.connect(kit.controlPlane);
    await pause(1_000);
    if (endsMeanwhile) kit.agents.end(id);
    await pause(1_000);
    for (const page of pages) page.attach(kit.controlPlane, id).ask('kernel_info_request', {});
    if (!endsMeanwhile) kit.agents.end(id);
    const note = await nextCellText(pages[0]!);
    for (const page of pages) {
      assert.equal([page.text(cell), note], ['before meanwhile', '0\n']);
      assert.is(page.of(cell, 'status').at(-1)!['execution_state'], 'idle');
    }
  });

test.run();
