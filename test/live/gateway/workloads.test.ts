import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosCommandRunner } from '../../../live/gateway/workloads/command-runner.ts';
import { WORKLOAD_LIMITS, type WorkloadLimits } from '../../../live/gateway/workloads/limits.ts';
import { TraceCatalog } from '../../../live/gateway/workloads/trace-catalog.ts';
import { WorkloadControl } from '../../../live/gateway/workloads/workloads.ts';
import type { ReplayProgressReport } from '../../../live/protocol/api/workload-types.ts';
import { PROGRAM_WORDS } from '../../cli/live/run-nbos.ts';
import { TIRESIAS } from '../../cli/nbos.ts';
import { FakeKernels, type Served, served } from './server/http-server.ts';

const test = suite('workloads');
const ADMIN = { id: 'admin', admin: true };
const log = pino({ level: 'silent' });

let folder = '';
let kernels: FakeKernels;
let open: { workloads?: WorkloadControl; http?: Served };

test.before.each(() => {
  folder = mkdtempSync(join(tmpdir(), 'nbos-workloads-'));
  kernels = new FakeKernels();
  open = {};
});
test.after.each(async () => {
  await open.http?.stop();
  await open.workloads?.close(false);
  rmSync(folder, { recursive: true, force: true });
});

/** As a gateway has them that starts on the same data as the one before. */
async function opened(
  given: Partial<WorkloadLimits> = {},
  words: readonly string[] = [process.execPath, ...PROGRAM_WORDS],
): Promise<WorkloadControl> {
  await open.workloads?.close(false);
  const limits = { ...WORKLOAD_LIMITS, ...given };
  const program = new NbosCommandRunner(words);
  const [own, folders] = [join(folder, 'own'), [join(folder, 'named')]];
  const cluster = { hosts: 2, gpusPerHost: 8 };
  open.workloads = new WorkloadControl({
    folder: join(folder, 'workloads'),
    traces: new TraceCatalog({ program, own, folders, cluster: () => cluster, limits }),
    hostOf: (kernel) => `host of ${kernel}`,
    system: { policy: 'notebookos', config: {} },
    address: () => ['https://0.0.0.0:1', 'secret'],
    kernels,
    program,
    limits,
    log,
  });
  return open.workloads;
}

async function asking(workloads: WorkloadControl): Promise<Served> {
  open.http = await served({ workloads });
  return open.http;
}

function report(player: string, more: Partial<ReplayProgressReport> = {}): ReplayProgressReport {
  return {
    player,
    isFirst: false,
    trace: 't',
    speed: 60,
    atMs: 5,
    endMs: 100,
    cells: { total: 2, ok: 1, error: 0, lost: 0 },
    sessions: { total: 2, open: 1 },
    live: [1],
    simulated: [1, 2],
    rows: {},
    ...more,
  };
}

const ROW = { letters: '.w', kernel: 'k1', reason: '', host: '' };

test('a workload player gets its settings in the reply, and a second player is refused', async () => {
  const { ask } = await asking(await opened());
  const notify = (json: ReplayProgressReport) =>
    ask('/nbos/workloads/big/report', { method: 'POST', json });
  const first = await (await notify(report('a/1', { isFirst: true, rows: { s1: ROW } }))).json();
  assert.equal(first.system, { policy: 'notebookos', config: {} });
  assert.equal(first.hosts, { s1: 'host of k1' });
  const second = await notify(report('b/2', { isFirst: true }));
  assert.is(second.status, 409);
  assert.match((await second.json()).message, 'is being played already, by process a/1');

  const odd = await ask('/nbos/workloads/a%20b/report', { method: 'POST', json: report('a/1') });
  assert.is(odd.status, 400);

  const change = (json: object) => ask('/nbos/workloads/big', { method: 'PATCH', json });
  assert.is((await change({ speed: 1_001 })).status, 400);
  assert.is((await change({ speed: 200, isPaused: true })).status, 200);
  const orders = await (await notify(report('a/1'))).json();
  assert.equal([orders.speed, orders.isPaused, orders.isStopped], [200, true, false]);
  assert.is((await ask('/nbos/workloads/big', { method: 'DELETE' })).status, 409);
  await change({ isStopped: true });
  assert.ok((await (await notify(report('a/1'))).json()).isStopped);
  await notify(report('a/1', { outcome: { state: 'stopped', reason: 'it was stopped' } }));
  const [{ state, reason }] = await (await ask('/nbos/workloads')).json();
  assert.equal([state, reason], ['stopped', 'it was stopped']);
  assert.is((await notify(report('a/1'))).status, 409, 'it has ended');
  assert.is((await ask('/nbos/workloads/big', { method: 'DELETE' })).status, 204);
  assert.is((await ask('/nbos/workloads/big')).status, 404);
});

test('only admins see workloads and may start them', async () => {
  const workloads = await opened();
  workloads.report('big', report('a/1', { isFirst: true }));
  const { ask, users } = await asking(workloads);
  const { token } = await users.add('ann', false);
  const headers = { authorization: `token ${token}` };
  assert.is((await ask('/nbos/workloads', { headers })).status, 403);
  const json = { name: 'x', trace: 't', speed: 1 };
  assert.is((await ask('/nbos/workloads', { method: 'POST', json, headers })).status, 403);
  assert.is((await ask('/nbos/traces', { headers })).status, 403);
});

test('a workload goes on under the next gateway, which gets all rows again', async () => {
  const before = await opened();
  before.report('big', report('a/1', { isFirst: true }));
  before.report('big', report('a/1', { rows: { s1: ROW, s2: ROW } }));
  before.change('big', { isPaused: true, speed: 7 });
  const after = await opened();
  const { rows, speed, isPaused } = after.report('big', report('a/1'));
  assert.equal([rows < 2, speed, isPaused], [true, 7, true]);
  assert.is(after.get('big').state, 'running');
});

async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await new Promise((resolve) => setTimeout(resolve, 10));
}

test('when the whole system ends, players close their notebooks before', async () => {
  const workloads = await opened();
  workloads.report('big', report('a/1', { isFirst: true }));
  let isClosed = false;
  const closed = workloads.close(true).then(() => {
    isClosed = true;
  });
  assert.ok(workloads.report('big', report('a/1')).isStopped);
  assert.not.ok(isClosed);
  workloads.report('big', report('a/1', { outcome: { state: 'stopped', reason: '' } }));
  await closed;
});

test('a player that falls silent has failed, and its notebooks are shut down', async () => {
  const workloads = await opened({ workloadSilentMs: 1 });
  workloads.report('big', report('a/1', { isFirst: true }));
  const about = { spec: 'python3', user: ADMIN, env: {}, name: '', type: '', id: '' };
  await kernels.create({ ...about, path: 'replay/big/s1.ipynb' });
  await kernels.create({ ...about, path: 'replay/bigger/s1.ipynb' });
  await until(() => workloads.get('big').state === 'failed');
  assert.match(workloads.get('big').reason, 'silent for 0.001 s');
  await until(() => kernels.kernels.size === 1);
  assert.is([...kernels.kernels.values()][0]!.fields.path, 'replay/bigger/s1.ipynb');
});

test("the gateway's own player may be silent while it computes", async () => {
  const script = join(folder, 'player.mjs');
  writeFileSync(script, 'setTimeout(() => undefined, 60_000);');
  mkdirSync(join(folder, 'named'));
  writeFileSync(join(folder, 'named', 't.csv'), TIRESIAS);
  const workloads = await opened({ workloadSilentMs: 1 }, [process.execPath, script]);
  const { player } = await workloads.start({ name: 'own', trace: 't.csv', speed: 10 });
  try {
    workloads.report('remote', report('a/1', { isFirst: true }));
    await until(() => workloads.get('remote').state === 'failed');
    assert.is(workloads.get('own').state, 'starting');
  } finally {
    process.kill(Number(player.split('/')[1]));
  }
  await until(() => workloads.get('own').state === 'failed');
});

test('a player that dies is shown with what it said last, and never sees a token typed', async () => {
  const script = join(folder, 'player.mjs');
  const told = 'process.env.NBOS_TOKEN + process.env.NODE_TLS_REJECT_UNAUTHORIZED';
  const said = `process.argv.slice(2).join(" ") + " as " + ${told}`;
  writeFileSync(script, `console.error("note: …"); console.error(${said}); process.exit(1);`);
  mkdirSync(join(folder, 'named'));
  writeFileSync(join(folder, 'named', 't.csv'), TIRESIAS);
  const workloads = await opened({}, [process.execPath, script]);
  await workloads.start({ name: 'big', trace: 't.csv', speed: 10 });
  await until(() => workloads.get('big').state === 'failed');
  const { reason } = workloads.get('big');
  assert.match(reason, /^replay --trace \S+named\/t\.csv --speed 10 --as big .* as secret0$/);
  for (const trace of ['../named/t.csv', join(folder, 'named', 't.csv'), 'other'])
    assert.is(await codeOf(workloads.start({ name: 'x', trace, speed: 1 })), 'file-not-found');
  assert.is(
    await codeOf(workloads.start({ name: 'big', trace: 't.csv', speed: 1 })),
    'change-refused',
  );
});

function codeOf(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => '',
    (error) => error.code,
  );
}

test('uploads are checked: too long and unusable ones leave nothing behind', async () => {
  const workloads = await opened({ traceBytes: 100_000 });
  const { ask } = await asking(workloads);
  const put = (name: string, body: unknown, headers = {}) =>
    ask(`/nbos/traces/${name}`, { method: 'PUT', body, headers, duplex: 'half' } as RequestInit);
  const endless = new ReadableStream({
    pull: (stream) => stream.enqueue(new Uint8Array(10_000)),
  });
  // The answer may come while the client still sends.
  const long = await put('long.csv', endless).catch(() => undefined);
  if (long !== undefined) assert.is(long.status, 413);
  assert.is((await put('long.csv', Buffer.alloc(100_001))).status, 413);
  const garbage = await put('bad.csv.gz', Buffer.alloc(5_000, 'garbage'));
  assert.is(garbage.status, 422);
  assert.is((await garbage.json()).findings[0].severity, 'error');
  await until(() => readdirSync(join(folder, 'own')).length === 0);

  const good = await put('good.csv', TIRESIAS);
  assert.is(good.status, 201, await good.clone().text());
  assert.ok((await good.json()).cells > 0);
  assert.equal(await workloads.traces.list(), [{ name: 'good.csv', isOwn: true }]);
  assert.is((await put('%2e%2e%2fx', TIRESIAS)).status, 400);
  assert.not.ok(existsSync(join(folder, 'x')));
});

test('a child reads a path that goes through a descriptor of the gateway', async () => {
  writeFileSync(join(folder, 'trace'), 'cells');
  const held = openSync(folder, 'r');
  const reader = "process.stdout.write(require('fs').readFileSync(process.argv[1]))";
  const program = new NbosCommandRunner([process.execPath, '-e', reader]);
  assert.is(await program.output([`/proc/self/fd/${held}/trace`], 60_000), 'cells');
  closeSync(held);
});

test.run();
