import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { ownerFinder } from '../../traces/formats/dcgm.ts';
import { type LoadOptions, loadTrace } from '../../traces/formats/load.ts';
import { totalCellGpuMillisMs } from '../../traces/native/import-notes.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { put, refuses, scratchFolder } from './scratch.ts';

// Exports that are easy to misread: parts of GPUs, unknown resources, missing times.

const HOUR_MS = 3_600_000;
const T0 = 1_709_510_400;
const folder = scratchFolder();
let files = 0;
const file = (lines: string[]): string =>
  put(join(folder, `log${files++}`), `${lines.join('\n')}\n`);
const hour = (h: number): string => new Date(T0 * 1_000 + h * HOUR_MS).toISOString();

async function read(lines: string[], options: LoadOptions = {}) {
  const { trace, notes } = await loadTrace(file(lines), options);
  const noted = (code: string) => notes.filter((note) => note.code === code);
  const named = (code: string) =>
    noted(code).map(({ message, count }) => `${message.split('"')[1]} ${count}`);
  return {
    noted,
    named,
    gpuHours: totalCellGpuMillisMs(trace) / 1_000 / HOUR_MS,
    hours: trace.endMs / HOUR_MS,
  };
}

/** A Prometheus response with an hour of samples of one pod. */
function response(user: string, labels: object, value: (minute: number) => number): string {
  const metric = { __name__: 'DCGM_FI_DEV_GPU_UTIL', pod: `jupyter-${user}`, UUID: 'A', ...labels };
  const values = Array.from({ length: 60 }, (_, minute) => [T0 + 60 * minute, `${value(minute)}`]);
  return JSON.stringify({ status: 'success', data: { result: [{ metric, values }] } });
}

function hub(responses: string[], options: LoadOptions = {}): ReturnType<typeof read> {
  const events = ['start', 'stop'].flatMap((action, h) =>
    ['a', 'b'].map((username) => JSON.stringify({ __timestamp__: hour(h), action, username })),
  );
  return read(events, { ...options, gpuMetrics: file(responses) });
}

test('pods that share a GPU divide its use, if the labels identify the GPU', async () => {
  const both = (labels: object) => ['a', 'b', 'b'].map((user) => response(user, labels, () => 90));
  const shared = await hub(both({ gpu_pool: 'x' }));
  assert.equal([shared.gpuHours, shared.named('label-ignored')], [1, ['gpu_pool 3']]);
  assert.is((await hub(both({ UUID: '' }))).gpuHours, 2);
});

test("a GPU stays one GPU when its exporter's pod gets another name", async () => {
  const exporters = ['old', 'new'].map((Hostname) => response('a', { Hostname }, () => 90));
  assert.is((await hub(exporters)).gpuHours, 1);
});

test('MIG slices in DCGM are parts of a GPU, and need their own metric', async () => {
  const slice = { GPU_I_ID: '7', GPU_I_PROFILE: '1g.10gb' };
  const blind = [response('a', slice, () => 0), response('b', { UUID: 'B' }, () => 90)];
  await refuses(() => hub(blind), 'trace-bad-value', /MIG slices that look idle/);
  assert.is((await hub(blind, { badRows: 'drop' })).noted('mig-unmeasured').length, 1);
  const active = response('a', { ...slice, __name__: 'DCGM_FI_PROF_GR_ENGINE_ACTIVE' }, () => 0.9);
  const { gpuHours, noted } = await hub([...blind, active]);
  assert.equal([gpuHours, noted('mig-unmeasured')], [1.142, []]);
});

test('bad samples and failed queries are refused, or dropped with a warning', async () => {
  const spiked = response('a', {}, (minute) => (minute === 7 ? 2619 : 90));
  const failed = JSON.stringify({ status: 'error', error: 'timed out' });
  await refuses(() => hub([spiked]), 'trace-bad-value', /values\[7\]/);
  await refuses(() => hub([failed, spiked]), 'file-corrupt', /response 1: .*timed out/);
  const { gpuHours, noted } = await hub([failed, spiked], { badRows: 'drop' });
  assert.equal(
    [gpuHours, noted('samples-dropped').length, noted('query-failed').length],
    [1, 1, 1],
  );
  const gap = response('a', {}, (minute) => (minute > 10 && minute < 30 ? -1 : 90));
  assert.is((await hub([gap], { badRows: 'drop' })).noted('metrics-gap').length, 1);
});

test('ownerFinder matches KubeSpawner pod names of named servers, whichever part is hashed', () => {
  const servers = [
    ['ann@lab.org', '', 'ann-lab-org---ae22cab1'],
    ['ann@lab.org', 'train', 'ann-lab-org---ae22cab1--train'],
    ['ann@lab.org', 'My Run', 'ann-lab-org---ae22cab1--my-run---2635e181'],
    ['bob', 'My Run', 'bob--my-run---2635e181'],
    ['cy', 'My Run', 'cy--my-run---2635e181'],
  ] as const;
  const find = ownerFinder(servers.map(([, , pod]) => `jupyter-${pod}`));
  assert.equal(
    servers.map(([user, server]) => find(user, server)),
    [0, 1, 2, 3, 4],
  );
});

test('pods: named GPU models and MIG slices count across restarts; other resources get a note', async () => {
  const state = { terminated: { startedAt: hour(9), finishedAt: hour(10) } };
  const pod = (name: string, limits: object, restartCount = 0) => ({
    metadata: { name, namespace: 'lab', creationTimestamp: hour(0) },
    spec: { containers: [{ resources: { limits } }] },
    status: {
      phase: 'Succeeded',
      startTime: hour(0),
      containerStatuses: [{ state, restartCount }],
    },
  });
  const items = [
    pod('a', { 'nvidia.com/a100': 4, 'rdma/ib': 1 }),
    pod('b', { 'nvidia.com/gpu': 1, 'rdma/ib': 1 }, 5),
    pod('c', { 'nvidia.com/mig-1g.6gb': 1, 'lab.org/disk': 3, cpu: 1 }),
  ];
  const { gpuHours, named } = await read([JSON.stringify({ items })]);
  assert.is(gpuHours, 14.25);
  assert.equal(named('resource-ignored'), ['rdma/ib 2', 'lab.org/disk 1']);
});

test('sacct: MIG slices and an empty Elapsed are read, and unknown GRES get a note', async () => {
  const lists = [
    'gres/gpu=2,gres/gpu:a100_1g.10gb=2',
    'cpu=1',
    'gres/gpu=1,gres/gpumem=4G,gres/scratch=2',
  ];
  const { gpuHours, named } = await read([
    'JobID|Submit|Start|End|Elapsed|AllocTRES|ReqTRES',
    ...lists.map((list, id) => `${id}|${hour(0)}|${hour(1)}|${hour(2)}||${list}|${list}`),
  ]);
  assert.equal([gpuHours, named('resource-ignored')], [1.284, ['gres/scratch 1']]);
});

test('a run time from start and end has the unit of the timestamps', async () => {
  const rows = ['a,b,run', `${T0},${T0 + 3600},60`, `${T0},${T0 + 7200},`];
  assert.is((await read(rows, { columns: 'start=a,end=b,duration=run:min' })).gpuHours, 3);
});

test('run times without a unit beside timestamps in ms are ambiguous', async () => {
  const rows = ['at,run', `${T0}000,20000`, `${T0 + 60}000,20000`];
  for (const columns of ['submit=at,duration=run', 'submit=at:ms,duration=run'])
    await refuses(() => read(rows, { columns }), 'usage', /more than one unit/);
});

test("Slurm's table is read in s or ms, and a row without times does not date it to 1970", async () => {
  for (const ms of ['', '000'])
    for (const none of [',,', '0,0,0']) {
      const { gpuHours, hours, noted } = await read(
        [
          'id_job,id_user,time_submit,time_start,time_end,tres_alloc',
          `1,1,${none},1001=1`,
          `2,1,${T0}${ms},${T0}${ms},${T0 + 3600}${ms},1001=2`,
        ],
        { gpuTres: '1001' },
      );
      assert.equal([gpuHours, Math.round(hours), noted('jobs-without-times')[0]!.count], [2, 1, 1]);
    }
  const rows = ['at,run', `${T0},3600`, '0,0', `${T0 + 60},3600`];
  assert.is(Math.round((await read(rows, { columns: 'submit=at,duration=run' })).hours), 1);
});

test('an SWF job without a run time weighs as its limit, or else as the mean job', async () => {
  const job = (id: number, run: number, limit: number): string =>
    `${id} ${id * 1e6} 0 ${run} 1 -1 -1 1 ${limit} -1 1 1 1 -1 -1 1 -1 -1`;
  const { noted } = await read([job(1, -1, 7200), job(2, -1, -1), job(3, 3600, -1)], {
    badRows: 'drop',
  });
  assert.is(noted('jobs-without-times')[0]!.gpuHours, 3);
});

test('tied cells are written in the order of their own sessions when a session is empty', () => {
  const builder = new TraceBuilder();
  const shape = defaultResourcesForGpus(1_000);
  for (const [startMs, id, submits] of [
    [0, 'a', []],
    [1, 'z', [5]],
    [2, 'b', [5, 7]],
  ] as const) {
    const session = builder.addSession({ id, startMs, endMs: 10, shape });
    for (const submitMs of submits) builder.addCell({ session, submitMs, durationMs: 1, shape });
  }
  const out = join(folder, 'tied');
  writeNativeTrace(builder.build({ name: 'tied', source: '', licence: '' }), out);
  assert.equal(readFileSync(join(out, 'cells.csv'), 'utf8').match(/^\w(?=,)/gm), ['b', 'z', 'b']);
});

test.run();
