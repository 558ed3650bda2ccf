import * as assert from 'uvu/assert';
import { batchFcfsPolicy } from '../../../../core/policies/batch-fcfs.ts';
import { fairPolicy } from '../../../../core/policies/fair.ts';
import { notebookosPolicy } from '../../../../core/policies/notebookos.ts';
import { reservationPolicy } from '../../../../core/policies/reservation.ts';
import type { NotebookStatus } from '../../../../live/protocol/api/notebook-status.ts';
import {
  NOTEBOOK_REPLY_MSG_TYPE,
  NOTEBOOK_REQUEST_MSG_TYPE,
  STATUS_HOLD_MS,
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
import { FakeAgents } from './fake-agents.ts';

/** What a notebook asks about its GPUs, and what it is told. */
const test = virtualSuite();
let kit: Kit;
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

async function notebook(options?: KitOptions) {
  if (options !== undefined) kit = startKit(options);
  const id = await create(kit);
  return { id, client: new Client(`s${id}`).attach(kit.controlPlane, id) };
}

async function ask(client: Client, request: object = {}) {
  const reply = await client.reply(
    client.ask(NOTEBOOK_REQUEST_MSG_TYPE, request, {}, 'control'),
    NOTEBOOK_REPLY_MSG_TYPE,
  );
  return reply as unknown as NotebookStatus & { status: string; version: string; evalue?: string };
}

async function statuses(client: Client, codes: readonly string[], gapMs = 0): Promise<unknown[]> {
  const ids: string[] = [];
  for (const code of codes) {
    ids.push(client.run(code));
    if (gapMs > 0) await pause(gapMs);
  }
  return Promise.all(ids.map(async (id) => (await client.reply(id))['status']));
}

function submittedGpus(): number[] {
  return kit.agents.requests
    .flatMap((request) => (request.t === 'propose' ? request.entries : []))
    .flatMap((entry) => (entry.type === 'submit' ? [entry.need.gpuMillis / 1000] : []));
}

test('a request with `since` is answered when the status changes, or after the hold', async () => {
  const { client } = await notebook({ hosts: 4 });
  await statuses(client, ['print 1']);
  await pause(STATUS_HOLD_MS);
  const { version: since } = await ask(client);
  let answers = 0;
  const unchanged = ask(client, { since }).finally(() => answers++);
  await pause(STATUS_HOLD_MS / 2);
  assert.is(answers, 0);
  await pause(STATUS_HOLD_MS);
  assert.is((await unchanged).version, since);

  const changed = ask(client, { since }).finally(() => answers++);
  await pause(100);
  client.run('hang');
  await pause(STATUS_HOLD_MS / 2);
  assert.is(answers, 2);
  assert.is((await changed).state, 'running');
});

test('%gpus holds for cells that are already queued, after a restart, and for the next gateway', async () => {
  const { id, client } = await notebook({});
  await statuses(client, ['a', '%gpus 2', 'b', '%%gpus 0.5\nc', 'd']);
  await kit.controlPlane.kernels.restart(id);
  await statuses(client, ['e']);
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, {});
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  await statuses(new Client('t').attach(kit.controlPlane, id), ['f', '%gpus default\ng']);
  assert.equal(submittedGpus(), [1, 0, 2, 0.5, 2, 2, 2, 1]);
});

test('a refused cell stops Run All, however slowly that arrives, and says what can be had', async () => {
  const { client } = await notebook({ limits: { gpusPerUser: 3 } });
  for (const refused of ['%%gpus 3\ntrain', '%%gpus 4\ntrain', '%gpus 3', '%gpus many']) {
    const codes = ['slow 500', refused, 'save', 'save', 'save', 'save'];
    const wanted = ['ok', 'error', 'aborted', 'aborted', 'aborted', 'aborted'];
    assert.equal(await statuses(client, codes, 100), wanted, refused);
  }
  const { evalue } = await client.reply(client.run('%%gpus 3\ntrain'));
  assert.match(String(evalue), /no connected host has more than 2\. Begin the cell with %%gpus 2/);
  assert.equal(await statuses(client, ['next']), ['ok']);
  const ignored = client.run('%%gpus 3\ntrain', {}, { stop_on_error: false });
  assert.equal(await statuses(client, ['next']), ['ok']);
  assert.is((await client.reply(ignored))['status'], 'error');
  assert.is((await ask(client)).gpus.each, 1);
});

test('a cell that is refused when its turn comes stops those behind it', async () => {
  const { client } = await notebook({ limits: { gpusPerUser: 1 } });
  const codes = ['print 1', 'print reaches 2 cards', 'save'];
  assert.equal(await statuses(client, codes), ['ok', 'error', 'aborted']);
});

test('a cell runs although the notice of its yield was lost with a link', async () => {
  const { client } = await notebook({});
  const { controlPlane, agents } = kit;
  const deliver = controlPlane.notice.bind(controlPlane);
  controlPlane.notice = (host, notice, frames) => {
    if (notice.t !== 'yielded') return deliver(host, notice, frames);
    controlPlane.notice = deliver;
    agents.hello(host);
  };
  assert.equal(await statuses(client, ['print reaches 2 cards', 'print 1']), ['ok', 'ok']);
  assert.equal([...agents.runs.values()], [1, 1]);
});

/** Notebooks that were started without GPUs, so that only their cells count against a limit. */
async function withoutGpus(count: number) {
  const all = [];
  for (let at = 0; at < count; at++) {
    const id = await create(kit, { KERNEL_GPUS: '0' });
    all.push({ id, client: new Client(`s${id}`).attach(kit.controlPlane, id) });
  }
  return all;
}

async function runningOf(all: readonly { id: string }[]): Promise<number[]> {
  await pause(5_000);
  kit.controlPlane.loop.core.check();
  return all.flatMap(({ id }, at) => (kit.agents.groups.get(id)?.run === undefined ? [] : [at]));
}

for (const policy of [notebookosPolicy, fairPolicy, batchFcfsPolicy])
  test(`cells over gpusPerUser wait in order and say why, under ${policy.name}`, async () => {
    kit = startKit({ policy, limits: { gpusPerUser: 2 } });
    const all = await withoutGpus(5);
    for (const [at, gpus] of [1, 2, 1, 0, 1].entries()) {
      all[at]!.client.run(`%%gpus ${gpus}\nhang`);
      await pause(100);
    }
    assert.equal(await runningOf(all), [0, 3]);
    assert.match((await ask(all[2]!.client)).reason, /your cells may hold 2 GPUs at once/);
    assert.is(kit.controlPlane.loop.core.state.queue.size, 0, 'they claim no host');
    kit.agents.end(all[0]!.id);
    assert.equal(await runningOf(all), [1, 3]);
    await kit.controlPlane.kernels.interrupt(all[2]!.id);
    kit.controlPlane.quotas.set('ann', { gpus: 3 });
    assert.equal(await runningOf(all), [1, 3, 4]);
    assert.equal(kit.controlPlane.quotas.usageOf('ann').gpus, { used: 3, most: 3 });
  });

test('the next gateway counts the cells that already run against gpusPerUser', async () => {
  const options = { limits: { gpusPerUser: 1 } };
  kit = startKit(options);
  const all = await withoutGpus(3);
  for (const { client } of all.toReversed()) {
    client.run('%%gpus 1\nhang');
    await pause(100);
  }
  assert.equal(await runningOf(all), [2]);
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, options);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  assert.equal(await runningOf(all), [2]);
  kit.controlPlane.quotas.set('ann', { gpus: 0 });
  assert.equal(await runningOf(all), [0, 1, 2]);
});

test('on hosts without GPUs a cell is refused at once, and runs after %gpus 0', async () => {
  const agents = new FakeAgents(4);
  agents.gpus = 0;
  kit = { agents, controlPlane: controlPlaneOver(agents, {}) };
  agents.connect(kit.controlPlane);
  const { client } = await notebook();
  const { evalue } = await client.reply(client.run('x = 41'));
  assert.match(
    String(evalue),
    /^1 GPU cannot be provided: no connected host has any\..*run %gpus 0/,
  );
  assert.equal(await statuses(client, ['%gpus 0', 'x = 41']), ['ok', 'ok']);
});

test('a waiting cell says what helps, and the toolbar follows every state', async () => {
  const { id, client } = await notebook({
    hosts: 3,
    limits: { gpuHoursPerWeek: 10 },
    witness: ({ quotas }) => ({ observers: [quotas.observe] }),
  });
  const info = await client.reply(client.ask('kernel_info_request', {}), 'kernel_info_reply');
  assert.equal(info['supported_features'], ['notebookos']);
  const others = await Promise.all([1, 2, 3].map(() => notebook()));
  for (const [at, each] of others.entries()) each.client.run(`%%gpus ${at === 0 ? 1 : 2}\nhang`);
  await until(() => kit.agents.runs.size === 3, 'one GPU is free');
  const running = await ask(others[1]!.client);
  assert.equal([running.state, running.gpus.held], ['running', 2]);
  const lineOf = async (cell: string): Promise<string> =>
    JSON.stringify((await client.reply(cell, 'display_data'))['data']);
  const large = client.run('%%gpus 2\nprint 1', { cellId: 'a' });
  assert.match(
    await lineOf(large),
    /waiting for 2 GPUs, number 1 in line\..*\\nOne host has 1 free/,
  );
  const waiting = await ask(client);
  assert.equal([waiting.state, waiting.gpus.asked, waiting.gpus.held], ['waiting', 2, 0]);
  assert.ok(waiting.hours.used > 0 && waiting.hours.left! < 10);
  await kit.controlPlane.kernels.interrupt(id);
  await client.reply(large);
  (await notebook()).client.run('hang');
  await until(() => kit.agents.runs.size === 4, 'no GPU is free');
  const small = client.run('print 1', { cellId: 'b' });
  assert.match(await lineOf(small), /begin it with %%gpus 0/);
  await kit.controlPlane.kernels.interrupt(id);
  await client.reply(small);
  assert.not.match(await lineOf(client.run('model.cuda()', { cellId: 'c' })), '%%gpus 0');
});

test('a cell does not wait "for a new host" where hosts merely could join', async () => {
  const { id, client } = await notebook({ hosts: 5, connected: ['h1', 'h2', 'h3'] });
  for (let at = 0; at < 3; at++) (await notebook()).client.run('%%gpus 2\nhang');
  await until(() => kit.agents.runs.size === 3, 'no GPU is free');
  client.run('print 1');
  const { sessions, executions } = kit.controlPlane.loop.core.state;
  const { active } = sessions[kit.controlPlane.table.get(id)!.session]!;
  assert.is(executions.slots[active]!.reason, 'waited-for-gpus');
});

test('the toolbar neither keeps a kernel awake nor wakes it', async () => {
  const { id, client } = await notebook({ limits: { hibernateAfterMin: 0.05 } });
  await statuses(client, ['print 1']);
  const before = client.received.length;
  for (let at = 0; at < 100 && (await ask(client)).state !== 'hibernated'; at++) await pause(100);
  assert.is((await ask(client, { gpus: 2 })).gpus.each, 2);
  await pause(500);
  assert.ok(kit.controlPlane.table.get(id)!.isHibernatedOrArchived);
  assert.ok(client.received.slice(before).every(({ channel }) => channel === 'control'));
  await statuses(client, ['print 2']);
  assert.equal(submittedGpus(), [1, 2]);
  assert.is((await ask(client, { hibernate: true })).state, 'hibernated');
  for (const wrong of [{ gpus: 3 }, { gpus: -1 }, { gpus: '1' }, { hibernate: true }])
    assert.is((await ask(client, wrong)).status, 'error', JSON.stringify(wrong));
});

test('where kernels reserve their GPUs, %gpus says that it has no effect', async () => {
  const { client } = await notebook({ policy: reservationPolicy });
  const cell = client.run('%gpus 2');
  await client.reply(cell);
  assert.match(client.text(cell), /%gpus has no effect here/);
  assert.equal((await ask(client)).gpus, { each: 1, asked: 0, held: 1, most: 2, canChange: false });
});

test.run();
