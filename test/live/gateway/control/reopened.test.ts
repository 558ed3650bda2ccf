import { mkdirSync, mkdtempSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import { reservationPolicy } from '../../../../core/policies/reservation.ts';
import type { GatewayLimits } from '../../../../live/gateway/limits.ts';
import { fileIdOf } from '../../../../live/protocol/notebook/notebook-identity.ts';
import {
  archive,
  Client,
  controlPlaneOver,
  type Kit,
  type KitOptions,
  newControlPlane,
  pause,
  startKit,
  stopKit,
  storedList,
  until,
} from './control-plane-kit.ts';

/** May work in any folder of this machine. */
const OWNER = { id: 'ann', admin: true };
let kit: Kit;
let folder: string;
test.before.each(() => {
  folder = mkdtempSync(join(tmpdir(), 'nbos-reopened-'));
});
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
  rmSync(folder, { recursive: true, force: true });
});

const CODE = '{"cells":[{"cell_type":"code","source":["x = 1"]}]}';
const BLANK = '{"cells":[{"cell_type":"code","source":[]}]}';

/** As a Jupyter server in gateway mode asks for the kernel of a notebook in `folder`. */
async function open(name = 'a.ipynb', env: Record<string, string> = {}, user = OWNER) {
  const session = { path: join(folder, name), name: '', type: '', id: '' };
  const given = { KERNEL_WORKING_DIR: folder, ...env };
  const model = await kit.controlPlane.kernels.create({
    spec: 'python3',
    user,
    env: given,
    ...session,
  });
  return model.id;
}

async function use(id: string, session = 's') {
  const client = new Client(session).attach(kit.controlPlane, id);
  const cell = client.run('print 1');
  const reply = await client.reply(cell);
  return { client, cell, count: reply['execution_count'] as number };
}

const statesOf = (id: string) =>
  kit.agents.groups.get(id)!.log.history.named.map(({ label }) => label.name);

function start(limits: Partial<GatewayLimits> = {}, files?: KitOptions['files']): void {
  writeFileSync(join(folder, 'a.ipynb'), CODE);
  kit = startKit({ limits, files });
}

test('a temporary kernel does not displace a retained one from the quota', async () => {
  start({ kernelsPerUser: 1 });
  const { kernels } = kit.controlPlane;
  const id = await open();
  await use(id);
  await kernels.remove(id);
  const unnamed = { spec: 'python3', user: OWNER, env: {}, path: '', name: '', type: '', id: '' };
  await kernels.remove((await kernels.create({ ...unnamed, isTemporary: true })).id);
  assert.is(await open(), id);
});

test('a notebook whose kernel was shut down starts empty, and has no process until then', async () => {
  start();
  const id = await open();
  const { client } = await use(id);
  await kit.controlPlane.kernels.remove(id);
  const states = client.received.filter(({ type }) => type === 'status').at(-1)!.content;
  assert.is(states['execution_state'], 'dead');
  assert.is(kit.controlPlane.kernels.get(id, OWNER), undefined);
  assert.equal(kit.controlPlane.kernels.list(OWNER), []);
  assert.throws(() => kit.controlPlane.kernels.attach(id, client), /does not exist/);
  await until(() => kit.controlPlane.table.get(id)!.isArchived, 'its hosts are free');
  await until(() => (kit.agents.groups.get(id)?.members.size ?? 0) === 0, 'no log is left there');

  assert.is(await open(), id);
  const again = await use(id, 't');
  assert.is(again.count, 1);
  assert.match(JSON.stringify(again.client.of(again.cell, 'display_data')), '%undo shutdown-1');
  assert.not.match(again.client.text(again.cell), 'NotebookOS', 'good news is not on stderr');
});

test('a notebook that is known only by its name is told that the variables may be of another', async () => {
  start();
  for (const name of ['a.ipynb', 'on the laptop.ipynb']) {
    const id = await open(name);
    (await use(id)).client.attachment!.detach();
    const { client, cell } = await use(await open(name), 't');
    const told = JSON.stringify(client.of(cell, 'display_data'));
    assert.is(told.includes('an earlier notebook'), name !== 'a.ipynb', told);
  }
});

test('a reopened notebook gets a new kernel if nothing ran since the last kernel restart', async () => {
  start();
  const id = await open();
  await use(id);
  await kit.controlPlane.kernels.restart(id);
  await kit.controlPlane.kernels.remove(id);
  assert.is.not(await open(), id);
});

test('a notebook that begins anew gets none of its former kernels', async () => {
  start();
  const former = await open();
  await use(former);
  const id = await open();
  await use(id);
  await kit.controlPlane.kernels.remove(former);
  await kit.controlPlane.kernels.remove(id, true);
  const next = await open();
  assert.not([former, id].includes(next));
});

test('a cell that runs ends with its kernel, which comes back as it was before the cell', async () => {
  start();
  const id = await open();
  const { client } = await use(id);
  const cell = client.run('hang');
  const behind = client.run('print 1');
  await until(() => kit.controlPlane.table.get(id)!.running !== undefined, 'it runs');
  await kit.controlPlane.kernels.remove(id);
  assert.is((await client.reply(cell))['status'], 'aborted');
  assert.is((await client.reply(behind))['status'], 'aborted');
  assert.is(await open(), id);
  const again = await use(id, 't');
  assert.is(again.client.of(again.cell, 'execute_reply')[0]!['status'], 'ok');
});

test('what a killed Jupyter server leaves behind goes to the next one, and to one only', async () => {
  start();
  const id = await open();
  const beside = await open();
  assert.is.not(beside, id, 'the first one is about to connect');
  const { client } = await use(id);
  const other = await open();
  assert.is.not(other, id, 'it is connected');
  client.attachment!.detach();
  const both = await Promise.all([open(), open()]);
  assert.is(both.filter((each) => each === id).length, 1);
});

test('a retained kernel is not given to another user, notebook or GPU request', async () => {
  start();
  writeFileSync(join(folder, 'b.ipynb'), CODE);
  const id = await open();
  await use(id);
  await kit.controlPlane.kernels.remove(id);
  const root = { id: 'bob', admin: true };
  assert.is.not(await open('a.ipynb', {}, root), id);
  assert.is.not(await open('a.ipynb', { KERNEL_GPUS: '2' }), id);
  assert.is.not(await open('b.ipynb'), id);
  assert.is(await open(), id);
});

test('a notebook is known under a new name, and a new one is not taken for it', async () => {
  start();
  const id = await open();
  await use(id);
  renameSync(join(folder, 'a.ipynb'), join(folder, 'train.ipynb'));
  await kit.controlPlane.kernels.remove(id);
  writeFileSync(join(folder, 'a.ipynb'), BLANK);
  assert.is.not(await open('a.ipynb'), id);
  assert.is(await open('train.ipynb'), id);
});

test('the next gateway keeps what was shut down, and gives it back', async () => {
  const files = { archived: storedList() };
  start({}, files);
  const [id, inStore] = [await open(), await open('b.ipynb')];
  await use(id);
  await use(inStore);
  await kit.controlPlane.kernels.remove(inStore);
  await until(() => files.archived.kernels.length === 1, 'one is in the store');
  await kit.controlPlane.kernels.remove(id);
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, { files });
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  assert.equal(kit.controlPlane.kernels.list(OWNER), []);
  assert.is(await open(), id);
  assert.is(await open('b.ipynb'), inStore);
  for (const each of [id, inStore]) {
    assert.is((await use(each)).count, 1);
    assert.equal(statesOf(each), ['shutdown-1']);
  }
});

test('the variables of a shutdown expire after keepDeletedDays, and only 20 states are kept', async () => {
  start();
  const id = await open();
  await use(id);
  for (let count = 1; count <= 21; count++) {
    await kit.controlPlane.kernels.remove(id);
    assert.is(await open(), id);
    await use(id, `s${count}`);
  }
  assert.equal(
    statesOf(id),
    Array.from({ length: 20 }, (_, at) => `shutdown-${at + 2}`),
  );
  for (const state of kit.agents.groups.get(id)!.log.history.named) {
    assert.is(Math.round((state.label.until! - Date.now()) / 86_400_000), 7);
    state.label = { ...state.label, until: Date.now() };
  }
  await use(id, 'late');
  assert.equal(statesOf(id), []);
});

test('a gateway learns late that a kernel was shut down under the one before', async () => {
  start();
  const id = await open();
  await use(id);
  const kernel = kit.controlPlane.table.get(id)!;
  const { host, member } = [...kernel.members.values()][0]!;
  // Raft applies the last entries of a log only once there is a leader again.
  const entry = { type: 'create', meta: { ...kernel.meta, removedAt: Date.now() } } as const;
  const index = kernel.cellQueue.appliedIndex + 1;
  kit.controlPlane.notice(host, { t: 'applied', kernel: id, member, index, entry }, []);
  assert.equal(kit.controlPlane.kernels.list(OWNER), []);
  kernel.mutable.life.meta = { ...kernel.meta, removedAt: 0 };
});

test('a kernel that was shut down is kept for a while, and never in the way of others', async () => {
  start({ keepDeletedDays: 2 / 86_400, kernelsPerUser: 2 });
  const id = await open();
  await use(id);
  await kit.controlPlane.kernels.remove(id);
  const others = [await open('b.ipynb'), await open('c.ipynb')];
  assert.is(kit.controlPlane.table.get(id), undefined, 'the quota counts it as free');
  assert.is(await open('d.ipynb').catch(({ code }) => code), 'quota');
  await use(others[0]!);
  await kit.controlPlane.kernels.remove(others[0]!);
  await until(() => kit.controlPlane.table.get(others[0]!) === undefined, 'its time is over');
});

test('the time for which kernels are kept can be changed while the gateway serves', async () => {
  start({ keepDeletedDays: 0 });
  const id = await open();
  await use(id);
  Object.assign(kit.controlPlane.limits, { keepDeletedDays: 1 });
  await kit.controlPlane.kernels.remove(id);
  assert.ok(kit.controlPlane.table.get(id)?.isRetained);
});

test('a kernel without a notebook that is there is gone at once', async () => {
  start();
  mkdirSync(join(folder, 'sub'));
  const session = { path: 'no-such-notebook.ipynb', name: '', type: 'notebook', id: 's' };
  const about = { spec: 'python3', user: OWNER, env: { KERNEL_WORKING_DIR: folder } };
  const { id } = await kit.controlPlane.kernels.create({ ...about, ...session });
  await use(id);
  await kit.controlPlane.kernels.remove(id);
  await pause(0);
  assert.is(kit.controlPlane.table.get(id), undefined);
});

/** No host counts as silent because the machine is busy. */
const LONG_TIMEOUTS = { suspectMs: 30_000, patienceLeastMs: 60_000 };

function hostsOf(id: string): string[] {
  return [...kit.controlPlane.table.get(id)!.members.values()].map(({ host }) => host);
}

async function store(id: string): Promise<void> {
  const kernel = kit.controlPlane.table.get(id)!;
  await until(() => [...kernel.members.values()].every(({ ready }) => ready), 'all run');
  await kit.controlPlane.lifecycle.hibernate(kernel, false);
  await archive(kit, kernel);
}

test('a kernel stays on the hosts of agents that do not read the store back', async () => {
  start(LONG_TIMEOUTS);
  kit.agents.isOld = true;
  const id = await open();
  await use(id);
  await store(id);
  assert.ok(kit.agents.saved.has(id));
  assert.is(hostsOf(id).length, 3);
});

test('a lost quorum ends with the outage, and a shutdown during it keeps the variables', async () => {
  start(LONG_TIMEOUTS);
  const id = await open();
  await use(id);
  const kernel = kit.controlPlane.table.get(id)!;
  kit.controlPlane.notice(hostsOf(id)[0]!, { t: 'lost-quorum', kernel: id, member: 1 }, []);
  assert.ok(kernel.lostQuorum);
  await kit.controlPlane.kernels.remove(id);
  assert.not(kit.agents.requests.some((each) => each.t === 'stop-replica' && each.closed));
  assert.is(await open(), id);
  assert.is((await use(id, 't')).count, 1);
  assert.equal(statesOf(id), ['shutdown-1']);
  kit.controlPlane.notice(hostsOf(id)[0]!, { t: 'lost-quorum', kernel: id, member: 1 }, []);
  await until(() => !kernel.lostQuorum, 'a leader is heard again');
});

test('a notebook that was renamed before the gateway saw its file gets its kernel back', async () => {
  start();
  const path = join(folder, 'train.ipynb');
  writeFileSync(path, BLANK);
  const id = await open('Untitled.ipynb');
  await kit.controlPlane.kernels.annotate(id, { path, name: '', type: '', id: '' }, OWNER);
  await use(id);
  await kit.controlPlane.kernels.remove(id);
  assert.is(await open('train.ipynb'), id);
});

test("a laptop's folder with the path of one on the server is told apart, each time", async () => {
  start();
  const { kernels } = kit.controlPlane;
  const toldOf = async (file: string) => {
    const { id } = await kernels.create({
      spec: 'python3',
      user: OWNER,
      env: { KERNEL_WORKING_DIR: folder },
      path: join(folder, 'a.ipynb'),
      name: '',
      type: '',
      id: '',
      notebook: { file, isBlank: false },
    });
    const { client, cell } = await use(id);
    await kernels.remove(id);
    return JSON.stringify(client.of(cell, 'display_data'));
  };
  assert.match(await toldOf('1-1'), 'only a copy');
  assert.match(await toldOf('1-1'), /started empty.*only a copy/);
  assert.not.match(await toldOf(fileIdOf(statSync(join(folder, 'a.ipynb')))), 'only a copy');
});

test('a session that a client gives to another file stays with that file', async () => {
  start();
  const { kernels, table } = kit.controlPlane;
  const session = (path: string) => ({ path, name: '', type: 'notebook', id: 's' });
  const about = { spec: 'python3', user: OWNER, env: { KERNEL_WORKING_DIR: folder } };
  const { id } = await kernels.create({ ...about, ...session('a.ipynb') });
  writeFileSync(join(folder, 'b.ipynb'), CODE);
  await kernels.annotate(id, session('b.ipynb'), OWNER);
  assert.is(table.get(id)!.meta.file, fileIdOf(statSync(join(folder, 'b.ipynb'))));
});

test('a kernel follows its renamed folder, also if another folder has taken the name', async () => {
  start();
  const { kernels, table } = kit.controlPlane;
  const [before, after] = [join(folder, 'before'), join(folder, 'after')];
  mkdirSync(before);
  writeFileSync(join(before, 'a.ipynb'), CODE);
  const id = await open('before/a.ipynb', { KERNEL_WORKING_DIR: before });
  await use(id);
  await kernels.remove(id);
  renameSync(before, after);
  mkdirSync(before);
  assert.is(await open('after/a.ipynb', { KERNEL_WORKING_DIR: after }), id);
  assert.is(table.get(id)!.meta.cwd, after);
  assert.not(table.get(id)!.notices.has('moved'));
});

test('of two kernels that fit by name, a notebook gets the one that ran its cell', async () => {
  start();
  const path = join(folder, 'a.ipynb');
  /** Replaces the file as git does, and runs its cell. */
  const visit = async (cellId: string, source: string): Promise<string> => {
    writeFileSync(`${path}.new`, JSON.stringify({ cells: [{ id: cellId, source }] }));
    renameSync(`${path}.new`, path);
    const id = await open();
    const client = new Client('s').attach(kit.controlPlane, id);
    await client.reply(client.run('print 1', { cellId }));
    await kit.controlPlane.kernels.remove(id);
    return id;
  };
  const [main, other] = [await visit('main', 'x = 1'), await visit('other', '')];
  assert.is.not(other, main);
  assert.equal([await visit('main', 'x = 1'), await visit('other', 'y = 1')], [main, other]);
});

test("a notebook's new session takes over the kernel of one that no client uses", async () => {
  start();
  const { kernels } = kit.controlPlane;
  const about = { spec: 'python3', user: OWNER, env: { KERNEL_WORKING_DIR: folder }, name: '' };
  const begin = async (id: string): Promise<string> =>
    (await kernels.create({ ...about, path: 'a.ipynb', type: 'notebook', id })).id;
  const first = await begin('one');
  const { client } = await use(first);
  assert.is.not(await begin('two'), first);
  client.attachment!.detach();
  assert.is(await begin('three'), first);
  assert.is(kernels.sessionOf(first).id, 'three');
});

test('a restart, and nothing before it, follows a notebook into another directory', async () => {
  start();
  const { kernels, table } = kit.controlPlane;
  const session = (name: string) => ({ path: join(folder, name), name: '', type: '', id: 's' });
  const { id } = await kernels.create({
    spec: 'python3',
    user: OWNER,
    env: {},
    ...session('a.ipynb'),
  });
  const cwds = () => [table.get(id)!.meta.cwd, kit.agents.groups.get(id)!.log.meta!.cwd];
  const moved = join(folder, 'project');
  mkdirSync(moved);
  renameSync(join(folder, 'a.ipynb'), join(moved, 'a.ipynb'));
  await kernels.annotate(id, session('project/a.ipynb'), OWNER);
  assert.equal(cwds(), [folder, folder]);
  await kernels.restart(id);
  assert.equal(cwds(), [moved, moved]);
  await kernels.annotate(id, session('missing/a.ipynb'), OWNER);
  await kernels.restart(id);
  assert.equal(cwds(), [moved, moved]);

  await use(id);
  await kernels.remove(id);
  renameSync(join(moved, 'a.ipynb'), join(folder, 'a.ipynb'));
  assert.is(await open(), id);
  await kernels.restart(id);
  assert.equal(cwds(), [folder, folder]);
});

for (const step of ['fork-replica', 'state', 'annotate'])
  test(`the next gateway deletes a fork that stopped before "${step}", and no other`, async () => {
    start();
    const id = await open();
    await use(id);
    const fork = (name: string) =>
      kit.controlPlane.fork(kit.controlPlane.table.get(id)!, OWNER, { name });
    const finished = await fork('b.ipynb');
    const request = kit.agents.request.bind(kit.agents);
    await new Promise<void>((stopped) => {
      kit.agents.request = (host, asked) =>
        (asked.t === 'propose' ? asked.entries[0]!.type : asked.t) === step
          ? new Promise(() => stopped())
          : request(host, asked);
      fork('c.ipynb').catch(() => undefined);
    });
    const hosted = () =>
      [...kit.agents.groups].filter(([, { members }]) => members.size > 0).map(([each]) => each);
    assert.is(hosted().length, 3);
    kit.agents.request = request;
    kit.controlPlane.close();
    kit.controlPlane = newControlPlane(kit.agents);
    kit.agents.connect(kit.controlPlane);
    await until(() => hosted().length < 3, 'the unfinished fork is deleted');
    assert.equal(hosted(), [id, finished.kernel]);
    assert.is(await open('b.ipynb'), finished.kernel);
  });

test('without a majority a rename is answered, and a restart is answered as pending', async () => {
  start({ ...LONG_TIMEOUTS, startMs: 300, proposeMs: 50 });
  const id = await open();
  const { client } = await use(id);
  const away = hostsOf(id).slice(1);
  for (const host of away) kit.agents.kill(host);
  await kit.controlPlane.kernels.annotate(id, {
    path: 'b.ipynb',
    name: 'b',
    type: 'notebook',
    id: 's',
  });
  assert.is((await kit.controlPlane.kernels.restart(id)).execution_state, 'restarting');
  for (const host of away) kit.agents.hello(host);
  await until(
    () => kit.controlPlane.kernels.get(id, OWNER)!.execution_state === 'idle',
    'it restarted',
  );
  assert.is((await client.reply(client.run('print 1')))['execution_count'], 1);
  assert.is(kit.agents.groups.get(id)!.log.meta!.path, 'b.ipynb');
});

test('a notebook that is opened again counts against the quota', async () => {
  writeFileSync(join(folder, 'a.ipynb'), CODE);
  kit = startKit({ limits: { gpusPerUser: 1 }, policy: reservationPolicy });
  const id = await open();
  await use(id);
  await kit.controlPlane.kernels.remove(id);
  const other = await open('b.ipynb');
  assert.is(await open().catch(({ code }) => code), 'quota');
  await kit.controlPlane.kernels.remove(other);
  assert.is(await open(), id);
});

test('the undo history of a closing notebook is trimmed only if the disk is short', async () => {
  start(LONG_TIMEOUTS);
  for (const [diskFreeBytes, trims] of [
    [9e9, null],
    [1e9, ['"unnamedBytes":500000000']],
  ] as const) {
    const id = await open();
    await use(id);
    Object.assign(kit.controlPlane.table.get(id)!.report, { unnamedBytes: 1e9 });
    Object.assign(kit.controlPlane.hosts.get(hostsOf(id)[0]!)!, { vitals: { diskFreeBytes } });
    await kit.controlPlane.kernels.remove(id);
    await until(() => kit.controlPlane.table.get(id)!.isArchived, 'it is archived');
    assert.equal(JSON.stringify(kit.agents.requests).match(/"unnamedBytes":\d+/g), trims);
  }
});

test('the restart of an archived kernel frees its share of the quota', async () => {
  const files = { archived: storedList() };
  start({ ...LONG_TIMEOUTS, userStateMb: 100 }, files);
  const id = await open();
  await use(id);
  Object.assign(kit.controlPlane.table.get(id)!.report, { stateBytes: 2e8 });
  await store(id);
  assert.is(await open('b.ipynb').catch(({ code }) => code), 'quota');
  await kit.controlPlane.kernels.restart(id);
  await open('b.ipynb');
  assert.is(files.archived.kernels[0]!.stateBytes, 0);
});

test('a shutdown holds that comes while the store is being read', async () => {
  const files = { archived: storedList() };
  start(LONG_TIMEOUTS, files);
  const id = await open();
  const { client } = await use(id);
  await store(id);
  kit.agents.storeSays = new NbosError('store-unreachable', 'no answer');
  client.run('print 1');
  await until(() => kit.agents.requests.some(({ t }) => t === 'restore-replica'), 'it is read');
  await kit.controlPlane.kernels.remove(id);
  assert.ok(files.archived.kernels[0]!.meta.removedAt! > 0);
});

test('a host that reports a deleted kernel late removes it from the store too', async () => {
  start();
  const id = await open();
  const [late] = hostsOf(id);
  kit.agents.cut(late!, true);
  await until(() => !kit.controlPlane.hosts.isUp(late!), 'the host is lost');
  await kit.controlPlane.kernels.remove(id, true);
  kit.agents.cut(late!, false);
  await until(() => kit.agents.groups.get(id)!.members.size === 0, 'no replica is left');
  const stops = kit.agents.requests.filter((each) => each.t === 'stop-replica');
  assert.equal(
    stops.filter(({ closed }) => !closed),
    [],
  );
});

test('a gateway that exits while a replica leaves does not delete the kernel', async () => {
  start(LONG_TIMEOUTS);
  const id = await open();
  await use(id);
  const { agents, controlPlane } = kit;
  const request = agents.request.bind(agents);
  agents.request = async (host, asked) => {
    const answer = await request(host, asked);
    if (asked.t === 'change-members' && asked.remove !== undefined) controlPlane.close();
    return answer;
  };
  controlPlane.drains.begin(controlPlane.hosts.get(hostsOf(id)[0]!)!);
  await until(() => controlPlane.table.get(id)!.life.isHandedOver, 'the gateway has exited');
  kit.controlPlane = newControlPlane(agents, {}, LONG_TIMEOUTS);
  agents.connect(kit.controlPlane);
  await until(() => agents.requests.some(({ t }) => t === 'stop-replica'), 'the replica leaves');
  assert.not(agents.requests.some((each) => each.t === 'stop-replica' && each.closed));
});

test('an inode number without a birth time does not identify a notebook', () => {
  start();
  assert.is(fileIdOf({ ino: 12, birthtimeMs: 1_000.5 }), '12-1000');
  assert.is(fileIdOf({ ino: 12, birthtimeMs: 0 }), '');
});

test("a laptop's new notebook does not get the kernel of a deleted one of its name", async () => {
  start();
  const visit = async (file: string): Promise<string> => {
    const session = { path: '/Users/ann/Untitled.ipynb', name: '', type: '', id: '' };
    const notebook = { file, isBlank: true };
    const { kernels } = kit.controlPlane;
    const { id } = await kernels.create({ spec: '', user: OWNER, env: {}, notebook, ...session });
    await use(id);
    await kernels.remove(id);
    return id;
  };
  const first = await visit('7-1000');
  assert.is(await visit('7-1000'), first, 'a notebook that was never saved keeps its kernel');
  assert.is.not(await visit('7-2000'), first);
});

test.run();
