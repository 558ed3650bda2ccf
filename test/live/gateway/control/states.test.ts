import { createHash } from 'node:crypto';
import * as assert from 'uvu/assert';
import { enqueueForGpus, removeFromGpuQueue } from '../../../../core/cells/queue-for-gpus.ts';
import type { Policy } from '../../../../core/policies/policy.ts';
import { sharedPolicy } from '../../../../core/policies/shared.ts';
import { convertOldPart, withoutPauses } from '../../../../core/record/history/convert-old-part.ts';
import {
  buildJournalEventLine,
  type JournalLine,
  type JournalStart,
} from '../../../../core/record/journal.ts';
import { notebookStateText, outcomeText } from '../../../../core/status/state-labels.ts';
import { GatewayAdmin } from '../../../../live/gateway/admin.ts';
import { JournalChunkReader } from '../../../../live/gateway/record/journal-files.ts';
import { KernelFactsRecorder } from '../../../../live/gateway/record/kernel-state-recorder.ts';
import {
  NOTEBOOK_REPLY_MSG_TYPE,
  NOTEBOOK_REQUEST_MSG_TYPE,
  type NotebookStatus,
} from '../../../../live/protocol/api/notebook-status.ts';
import { activityLinesOf } from '../../../../web/activity-log.ts';
import { cellName, cellWaitAndOutcomeText } from '../../../../web/display-text.ts';
import { notebookRows } from '../../../../web/host-and-notebook-rows.ts';
import { statusButtonSegments, statusDotKind } from '../../../../web/lab/status-text.ts';
import { cellsOfNotebook } from '../../../../web/model/cells-across-parts.ts';
import { LoadedJournalPart } from '../../../../web/model/journal-part.ts';
import type { DashboardView } from '../../../../web/model/view-types.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  fileInMemory,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  USER,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite('one state for every display');
const BOSS = { id: 'boss', admin: true };
const ONE_GPU: KitOptions = {
  hosts: 1,
  policy: sharedPolicy,
  config: { gpusPerHost: 1, replicas: 1 },
};
let kit: Kit;
let lines: JournalLine[];

/** Starts a gateway whose journal is `lines`. */
function start(options: KitOptions = ONE_GPU): void {
  lines = [];
  const user = USER.id;
  const witness: KitOptions['witness'] = ({ loop, table, states }) => {
    const kernel = (known: object) =>
      void lines.push({ t: 'kernel', user, ...known } as JournalLine);
    const recorder = new KernelFactsRecorder({ loop, table, states, journal: { kernel } });
    return {
      observers: [
        (event, effects) => void lines.push(structuredClone(buildJournalEventLine(event, effects))),
      ],
      named: (named) => {
        const { id, session, meta } = named;
        lines.push({ t: 'session', session, kernel: id, user, path: meta.path, name: meta.name });
        recorder.record(named);
      },
      tick: () => recorder.tick(),
      ended: (session, cell, outcome, { count }) =>
        void lines.push({ t: 'outcome', user, session, cell, at: loop.now(), outcome, count }),
    };
  };
  kit = startKit({ ...options, witness });
}

test.after.each(() => {
  stopKit(kit);
});

function firstLine(v: number): JournalStart {
  const { core, epochMs } = kit.controlPlane.loop;
  const { config, policy } = core.state;
  return { t: 'start', v, policy: policy.name, config, epochMs, hasDecisions: true };
}

/**
 * The present moment as the dashboard will later show it. `lines` are those of a journal of version
 * 3, to which a replay adds the history lines. Without `policy`, they come from its decisions.
 */
function replayed(chosen = '', v = 3, policy: Policy | string = sharedPolicy): DashboardView {
  const start = firstLine(v);
  const old = { start, lines: lines.filter((line) => v === 3 || !('at' in line)), policy };
  const part = new LoadedJournalPart(start);
  for (const line of withoutPauses(convertOldPart(old, createHash('sha256')))) part.take(line);
  const at = kit.controlPlane.loop.now();
  return { ...part.view(at, true), cells: cellsOfNotebook(chosen, [part.stretch(at)]) };
}

function activity(view = replayed()): string[] {
  return activityLinesOf(view.happenings)
    .map(({ name, text }) => `${name} ${text}`)
    .reverse();
}

function admin(): GatewayAdmin {
  const { controlPlane, agents } = kit;
  return new GatewayAdmin({
    controlPlane,
    links: agents.links,
    policyName: '',
    version: '',
    url: () => '',
    limits: controlPlane.limits,
    revokeKey: async () => undefined,
    journal: async function* () {},
    parts: new JournalChunkReader(''),
  });
}

async function open(path: string): Promise<{ id: string; client: Client }> {
  const session = { path, name: path, type: 'notebook', id: path };
  const { id } = await kit.controlPlane.kernels.create({
    spec: 'python3',
    user: USER,
    env: {},
    ...session,
  });
  return { id, client: new Client(id).attach(kit.controlPlane, id) };
}

async function toolbar(client: Client): Promise<NotebookStatus> {
  const asked = client.ask(NOTEBOOK_REQUEST_MSG_TYPE, {}, {}, 'control');
  return (await client.reply(asked, NOTEBOOK_REPLY_MSG_TYPE)) as unknown as NotebookStatus;
}

/** The states of all rows, once the present and the past agree on them. */
async function shown(): Promise<string[]> {
  await pause(2_000);
  const status = admin().status(BOSS);
  const [present, past] = [notebookRows(undefined, status), notebookRows(replayed(), status)].map(
    (rows) => rows.map(({ name, state }) => `${name} ${notebookStateText(state)}`),
  );
  assert.equal(past, present);
  assert.is(
    Object.values(status.states!).reduce((sum, count) => sum + count, 0),
    present!.length,
  );
  return present!;
}

test('a cell whose code has not begun on its GPU waits, in the toolbar and in the past', async () => {
  start();
  const { id, client } = await open('a.ipynb');
  const deliver = kit.controlPlane.notice.bind(kit.controlPlane);
  const held: Parameters<typeof deliver>[] = [];
  kit.controlPlane.notice = (...said) =>
    said[1].t === 'output' ? void held.push(said) : deliver(...said);
  client.run('%%gpus 1\nhang');
  assert.equal(await shown(), ['a.ipynb waiting for its GPU']);
  const status = await toolbar(client);
  assert.equal(
    [statusDotKind(status), statusButtonSegments(status)[0]],
    ['waits', 'Waiting for its GPU'],
  );
  assert.is(admin().status(BOSS).gpuUsage!.heldUp![0]!.kernel, id);
  assert.match(
    cellWaitAndOutcomeText(replayed(id).cells[0]!),
    /^It has waited for 2.*its host was preparing it/,
  );
  kit.controlPlane.notice = deliver;
  for (const said of held) deliver(...said);
  assert.equal(await shown(), ['a.ipynb running']);
  assert.match(cellWaitAndOutcomeText(replayed(id).cells[0]!), /^It started on .* after 2/);
  assert.match(
    activity().slice(-3).join('; '),
    /opened; a.ipynb had to wait for its GPU; a.ipynb started a cell/,
  );
});

test('a cell on a site whose only host is drained waits for a host, not for cores', async () => {
  start();
  const { client } = await open('a.ipynb');
  await client.reply(client.run('print 1'));
  admin().drainHost(admin().status(BOSS).hosts[0]!.id);
  client.run('print 2');
  assert.equal(await shown(), ['a.ipynb waiting for a host']);
  assert.is(notebookRows(replayed(), undefined)[0]!.why, 'no host was in service');
});

test('a cell that goes on after an interrupt says so', async () => {
  start();
  const { id, client } = await open('a.ipynb');
  client.run('hang');
  assert.equal(await shown(), ['a.ipynb running']);
  const why = () => admin().status(BOSS).kernels[0]!.why ?? '';
  assert.is(why(), '');
  kit.controlPlane.table.get(id)!.running!.interruptedAt = kit.controlPlane.loop.now();
  await pause(6_000);
  assert.match(why(), /^it was interrupted, and has not ended yet/);
});

test('a wait for a quota is listed, and speaks of "your cells" only to their owner', async () => {
  start({ ...ONE_GPU, config: { gpusPerHost: 2, replicas: 1 } });
  kit.controlPlane.quotas.set(USER.id, { gpus: 1 });
  const [first, second] = [await open('a.ipynb'), await open('b.ipynb')];
  first.client.run('# reaches 1 cards\nhang');
  await pause(1_000);
  second.client.run('# reaches 1 cards\nhang');
  assert.equal(await shown(), ['a.ipynb running', 'b.ipynb waiting for GPU quota']);
  assert.match(admin().status(USER).kernels[1]!.why!, 'your cells may hold 1 GPU');
  assert.not.match(JSON.stringify(admin().status(BOSS).kernels[1]), /your/i);
  assert.equal(
    admin()
      .status(BOSS)
      .gpuUsage!.heldUp!.map(({ name }) => name),
    ['b.ipynb'],
  );
  const ofSecond = activity().filter((line) => line.startsWith('b.ipynb'));
  assert.match(
    ofSecond.join('; '),
    /^b.ipynb was opened; b.ipynb had to wait: its user's other cells[^;]*$/,
  );
});

test('a notebook that is shut down leaves the rows, and does not count as hibernated', async () => {
  start();
  const [first, second] = [await open('a.ipynb'), await open('b.ipynb')];
  for (const { client } of [first, second]) await client.reply(client.run('set x'));
  await pause(1_000);
  await admin().sleep(first.id, {}, USER);
  await pause(1_000);
  await kit.controlPlane.kernels.remove(second.id);
  assert.equal(await shown(), ['a.ipynb hibernated']);
  assert.equal(activity().slice(-3), [
    'a.ipynb hibernated',
    'b.ipynb began shutting down, saving its variables',
    'b.ipynb was shut down',
  ]);
  const old = notebookRows(replayed('', 2), undefined).map(({ state }) => state.is);
  assert.equal(old, ['unknown', 'unknown']);
});

test('a notebook that is shut down keeps its row while its process saves', async () => {
  start();
  const { id, client } = await open('a.ipynb');
  await client.reply(client.run('set x'));
  const { links } = kit.agents;
  const request = links.request.bind(links);
  let release = (): void => undefined;
  const saved = new Promise<void>((resolve) => (release = resolve));
  links.request = (async (...asked: Parameters<typeof request>) => {
    if (asked[1].t === 'rest-replica') await saved;
    return request(...asked);
  }) as typeof request;
  await pause(1_000);
  await kit.controlPlane.kernels.remove(id);
  assert.equal(await shown(), ['a.ipynb shutting down, saving its variables']);
  release();
  assert.equal(await shown(), []);
  assert.is(activity().at(-1), 'a.ipynb was shut down');
});

test('the record keeps how each cell has ended, and an older record says "unknown"', async () => {
  start();
  const { id, client } = await open('a.ipynb');
  await client.reply(client.run('print 1'));
  await client.reply(client.run('fail'));
  client.run('hang');
  await pause(1_000);
  await kit.controlPlane.kernels.restart(id);
  await pause(1_000);
  const outcomes = ({ cells }: DashboardView) =>
    cells.map(({ outcome }) => outcomeText(outcome!)).reverse();
  const expected = ['succeeded', 'failed with fail', 'stopped by a restart of its kernel'];
  assert.equal(
    admin()
      .cellsOf(id)
      .map(({ outcome }) => outcomeText(outcome!)),
    expected,
  );
  assert.equal(outcomes(replayed(id)), expected);
  assert.equal(outcomes(replayed(id, 3, 'its policy is gone')), expected);
  assert.equal(replayed(id).cells.map(cellName), ['cell [3]', 'cell [2]', 'cell [1]']);
  assert.equal(outcomes(replayed(id, 2)), ['unknown', 'unknown', 'stopped']);
  const bad = activityLinesOf(replayed().happenings).filter(({ isBad }) => isBad);
  assert.is(bad.at(-1)!.text, 'had a cell that failed with fail');
});

test('a drain has a line for the notebook that moves, whose row names its new host', async () => {
  start({ ...ONE_GPU, hosts: 2 });
  const { client } = await open('a.ipynb');
  await client.reply(client.run('set x'));
  const hostOf = () => notebookRows(undefined, admin().status(BOSS))[0]!.host;
  const from = hostOf();
  await pause(1_000);
  admin().drainHost(from);
  await until(() => !['', from].includes(hostOf()), 'it has moved');
  await pause(5_000);
  assert.ok(
    activity().includes(`a.ipynb left ${from}, and is now on ${hostOf()}`),
    `${activity()}`,
  );
});

test("an administrator's interrupt is noted under the cell, and the owner's own is not", async () => {
  start();
  const { id, client } = await open('a.ipynb');
  for (const by of [USER, BOSS]) {
    const cell = client.run('hang');
    await pause(1_000);
    await kit.controlPlane.kernels.interrupt(id, false, by);
    await client.reply(cell);
    const isTold = /boss \(an administrator\) interrupted/.test(
      JSON.stringify(client.of(cell, 'display_data')),
    );
    assert.is(isTold, by === BOSS);
  }
  assert.equal(
    admin()
      .interventions(USER)
      .map(({ by, action }) => [by, action]),
    [['boss', 'interrupt']],
  );
  assert.equal(admin().interventions({ id: 'bob', admin: false }), []);
});

test("an administrator's restart keeps the variables, and the owner is told once, after the gateway's restart too", async () => {
  const options = { ...ONE_GPU, files: { interventions: fileInMemory<never>() } };
  start(options);
  const { id, client } = await open('a.ipynb');
  await client.reply(client.run('set x'));
  client.attachment!.detach();
  await kit.controlPlane.kernels.restart(id, BOSS);
  assert.equal(
    kit.agents.groups.get(id)!.log.history.named.map(({ label }) => label.name),
    ['shutdown-1'],
  );
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, options);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  const back = new Client('back').attach(kit.controlPlane, id);
  assert.ok(statusButtonSegments(await toolbar(back)).includes('Restarted by boss'));
  const cells = [back.run('print 0', { cellId: 'a' }), back.run('print 0', { cellId: 'b' })];
  await back.reply(cells[1]!);
  assert.match(
    back.text(cells[0]!),
    /boss \(an administrator\) restarted this kernel on .* UTC\. .*"%undo shutdown-1"/,
  );
  assert.is(back.text(cells[1]!), '');
  assert.is((await toolbar(back)).intervention, undefined);
});

test("an administrator's shutdown is told in the notebook's next kernel", async () => {
  start();
  const { id, client } = await open('a.ipynb');
  await kit.controlPlane.kernels.leave(id, 'shutdown', BOSS);
  assert.equal(client.noteKinds, ['administrator']);
  const again = await open('a.ipynb');
  assert.is.not(again.id, id);
  const cell = again.client.run('print 0', { cellId: 'a' });
  await again.client.reply(cell);
  assert.match(again.client.text(cell), 'boss (an administrator) shut down this kernel');
});

const DAY_MS = 86_400_000;

async function idleFor(days: number, path: string) {
  const { id, client } = await open(path);
  await client.reply(client.run('set x'));
  const kernel = kit.controlPlane.table.get(id)!;
  kernel.mutable.activity.used(Date.now() - days * DAY_MS);
  return { id, client, kernel };
}

for (const [action, verb] of [
  ['hibernate', 'hibernated'],
  ['shut-down', 'shut down'],
] as const)
  test(`idle notebooks are ${verb} in turn, unless they are used before theirs`, async () => {
    start({ ...ONE_GPU, limits: { sleepsAtOnce: 1 } });
    const [first, used, recent, last] = [
      await idleFor(30, 'a.ipynb'),
      await idleFor(30, 'used.ipynb'),
      await idleFor(6, 'recent.ipynb'),
      await idleFor(8, 'b.ipynb'),
    ];
    const saved = Promise.withResolvers<void>();
    const request = kit.agents.request.bind(kit.agents);
    kit.agents.request = async (host, asked) => {
      if (asked.t === 'rest-replica') await saved.promise;
      return request(host, asked);
    };
    const kernels = [first.id, used.id, recent.id, 'unknown', last.id, last.id];
    const ask = () => admin().stopIdle({ action, kernels, idleDays: 7 }, BOSS);
    ask();
    await used.client.reply(used.client.run('print 1'));
    assert.throws(ask, /still being stopped/);
    assert.equal(admin().status(BOSS).idleBatch, { action, total: 5, done: 0, skipped: [] });
    assert.not.ok(last.kernel.isFallingAsleep);
    saved.resolve();
    await until(() => admin().status(BOSS).idleBatch!.done === 2, 'both are done');
    assert.equal(
      admin()
        .status(BOSS)
        .idleBatch!.skipped.map(({ path, reason }) => `${path}: ${reason}`),
      [
        'used.ipynb: it was used meanwhile',
        'recent.ipynb: it was used meanwhile',
        ': it is not open',
      ],
    );
    assert.is(admin().status(USER).idleBatch, undefined);
    assert.equal(
      admin()
        .interventions(USER)
        .map(({ by, action, path }) => [by, action, path]),
      ['a.ipynb', 'b.ipynb'].map((path) => ['boss', action, path]),
    );
    const { client } = action === 'hibernate' ? last : await open('b.ipynb');
    const cell = client.run('print 0', { cellId: 'a' });
    await client.reply(cell);
    assert.match(client.text(cell), `boss (an administrator) ${verb} this kernel`);
  });

test('an owner is told, however many interventions have followed', async () => {
  start();
  const { id, client } = await idleFor(30, 'a.ipynb');
  await admin().sleep(id, {}, BOSS);
  const onJob = { by: 'boss', action: 'cancel', user: 'bob', kernel: '', path: '' } as const;
  for (let count = 0; count < 1_100; count++) kit.controlPlane.interventions.onJob(onJob);
  assert.is(admin().interventions(BOSS).length, 1_000);
  assert.is((await toolbar(client)).intervention?.action, 'hibernate');
});

test('a move takes the replica on a draining host, or says why that one stays', async () => {
  start({ hosts: 4 });
  const { id, kernel } = await idleFor(0, 'a.ipynb');
  await pause(1_000);
  const { host } = kernel.servingReplica()!;
  const pin = { unreplicated: [], pinned: ['g: generator'], pinKinds: ['value'], stateBytes: 1 };
  kit.controlPlane.notice(host, { t: 'kernel-state', kernel: id, savedMs: 0, ...pin }, []);
  assert.is.not((await admin().migrate(id, {})).from, host);
  assert.is(admin().status(BOSS).problems, undefined);
  admin().drainHost(host);
  await pause(2_000);
  assert.match(String(await admin().migrate(id, {}).catch(String)), `cannot leave ${host}`);
  const { problems, hosts } = admin().status(BOSS);
  assert.match(problems![0]!.what, new RegExp(`drain of ${host} cannot finish: .*g: generator`));
  assert.match(hosts.find((each) => each.id === host)!.note, `lose something: ${id.slice(0, 8)}`);
  assert.is(admin().status(USER).problems, undefined);
  await admin().sleep(id, { force: true }, BOSS);
  const isDrained = () =>
    admin()
      .status(BOSS)
      .hosts.some(({ state }) => state === 'drained');
  await until(isDrained, 'the drain finishes');
  assert.is(admin().status(BOSS).problems, undefined);
});

test("a stuck notebook's owner sees that another waits, whose wait counts from its start", async () => {
  start();
  kit.agents.installGpus({ sizesMb: { h1: [8_000] }, parkableMb: 0, drawModelMb: () => 7_700 });
  const [ann, bob] = [await open('ann.ipynb'), await open('bob.ipynb')];
  await ann.client.reply(ann.client.run('# reaches 1 cards\nprint 1'));
  const key = `h1 ${ann.id}`;
  const kept = kit.agents.kept.get(key)!;
  kit.agents.kept.set(key, { ...kept, state: 'stuck', canRestart: false });
  await pause(60_000);
  assert.is((await toolbar(ann.client)).holdsUp, undefined);
  const cell = bob.client.run('%%gpus 0.5\nprint 1');
  await pause(60_000);
  assert.is(statusButtonSegments(await toolbar(ann.client))[1], '1 waiting for you');
  assert.is((await toolbar(bob.client)).holdsUp, undefined);
  // A restart of its process takes a cell out of the queue, and puts it back.
  const { state } = kit.controlPlane.loop.core;
  const waiting = state.queue.first()!;
  removeFromGpuQueue(state, waiting);
  state.now = kit.controlPlane.loop.now();
  enqueueForGpus(state, waiting);
  await pause(30_000);
  assert.ok(admin().status(BOSS).gpuUsage!.waiting[0]!.forMs! >= 89_000);
  kit.agents.kept.set(key, kept);
  await until(() => bob.client.of(cell, 'execute_reply').length > 0, 'Ann gives way', 600_000);
  assert.is((await toolbar(ann.client)).holdsUp, undefined);
});

test('all stuck owners in the way see a cell that waits for a whole GPU, or for memory', async () => {
  for (const code of ['%%gpus 1\nprint 1', '%%gpus 0.5\nprint 1']) {
    start({ ...ONE_GPU, config: { gpusPerHost: 2, replicas: 1 } });
    const sizesMb = { h1: [8_000, 8_000] };
    kit.agents.installGpus({ sizesMb, parkableMb: 0, drawModelMb: () => 7_700 });
    const owners = [await open('ann.ipynb'), await open('bob.ipynb')];
    for (const { id, client } of owners) {
      await client.reply(client.run('# reaches 1 cards\nprint 1'));
      const kept = kit.agents.kept.get(`h1 ${id}`)!;
      kit.agents.kept.set(`h1 ${id}`, { ...kept, state: 'stuck', canRestart: false });
      await pause(5_000);
    }
    (await open('cy.ipynb')).client.run(code);
    await pause(60_000);
    for (const { client } of owners) assert.is((await toolbar(client)).holdsUp, 1, code);
    stopKit(kit);
  }
});

test.run();
