import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { type LoadedTrace, loadTrace } from '../../traces/formats/load.ts';
import { dataFile, put, refuses, scratchFolder } from './scratch.ts';

const SCRATCH = scratchFolder();
const T0 = 1_709_510_400;
const file = (name: string, lines: unknown[]) =>
  put(
    join(SCRATCH, name),
    lines.map((line) => `${typeof line === 'string' ? line : JSON.stringify(line)}\r\n`).join(''),
  );
/** Each cell's seconds and GPUs. */
const cellsOf = ({ trace: { cells, shapes } }: LoadedTrace) =>
  Array.from(cells.durationMs, (ms, c) => [ms / 1000, shapes[cells.shape[c]!]!.gpuMillis / 1000]);
const minutesOpen = ({ trace: { sessions } }: LoadedTrace) =>
  Array.from(sessions.endMs, (ms, s) => (ms - sessions.startMs[s]!) / 60_000);
const codesOf = ({ notes }: LoadedTrace) => notes.map(({ code }) => code).join();

const record = (type: string, id: string, at: number, request: string) =>
  `03/04/2024 11:00:00;${type};${id}.head;user=ann ctime=${T0 + at} start=${T0 + at + 5} ` +
  `end=${T0 + 2 * at + 5} account="a; end=1" Resource_List.${request} Exit_status=0`;

test('PBS: every run counts once, with the GPUs of all its chunks', async () => {
  const loaded = await loadTrace(
    file('20240304', [
      '03/04/2024 00:00:01;L;license;floating license hour:0 day:0',
      ...['Q', 'S', 'E'].map((type) => record(type, '1', 100, 'ngpus=2')),
      record('R', '2', 200, 'select=2:ncpus=4:ngpus=2+ngpus=1+3:ncpus=1'),
      record('E', '2', 300, 'nodes=2:ppn=4:gpus=1:exclusive_process+n07:gpus=1'),
      ...['3[1]', '3[]'].map((id) => record('E', id, 400, 'ngpus=1')),
      record('S', '4', 500, 'ngpus=1'),
    ]),
    { badRows: 'drop' },
  );
  assert.is(cellsOf(loaded).join(' '), '100,2 200,5 300,3 400,1');
  assert.match(loaded.notes.find(({ code }) => code === 'jobs-unfinished')!.first, /20240304:9$/);
});

test('Torque: the assigned GPUs count, and failing those a GPU for each processor', async () => {
  const requests = [
    'procs=2 Resource_List.gpus=1 exec_gpus=n1-gpu/0+n1-gpu/1',
    'nodes=1:gpus=1 exec_gpus=gpu-1-11-gpu/0-2,5+n2-gpu/0+n2-gpu/0',
    'procs=8 Resource_List.gpus=1:shared',
    'nodes=1:ppn=4 Resource_List.gpus=3',
    'procs=4',
  ];
  const lines = requests.map((request, at) => record('E', `${at}`, 100 * (at + 1), request));
  const loaded = await loadTrace(file('torque', lines));
  assert.is(cellsOf(loaded).join(' '), '100,2 200,5 300,8 400,3 500,0');
  const { count, first } = loaded.notes.find(({ code }) => code === 'gpus-implied')!;
  assert.equal([count, first.endsWith('torque:3')], [2, true]);
  const odd = file('odd', [record('E', '1', 100, 'gpus=many')]);
  await refuses(() => loadTrace(odd), 'trace-bad-value', /odd:1/);
});

test('PBS: a line that is no record is refused with its place, or dropped', async () => {
  const path = file('torn', [record('E', '1', 100, 'ngpus=1'), '03/04/20']);
  await refuses(() => loadTrace(path), 'trace-bad-value', /torn:2: expected a PBS record/);
  assert.match(codesOf(await loadTrace(path, { badRows: 'drop' })), 'bad-rows-dropped');
});

/** Ten hours of samples of two GPUs, of which the second stays unused. */
const response = (name: string, valueAt: (minute: number) => number, labels = {}) => ({
  status: 'success',
  data: {
    resultType: 'matrix',
    result: [0, 1].map((gpu) => ({
      metric: { __name__: `DCGM_FI_DEV_${name}`, Hostname: 'lab', gpu: `${gpu}`, ...labels },
      values: Array.from({ length: 600 }, (_, at) => [
        T0 + 60 * at,
        `${gpu ? 2 * Number(name === 'FB_USED') : valueAt(at)}`,
      ]),
    })),
  },
});
const busy = (minute: number) => ([1, 6, 40].includes(Math.floor(minute / 10)) ? 90 : 0);

test('DCGM without pods: long pauses or free memory end a session, with or without a log', async () => {
  const gpuMetrics = file('gpu.json', [response('GPU_UTIL', busy)]);
  const alone = await loadTrace(gpuMetrics);
  assert.equal([cellsOf(alone).join(' '), minutesOpen(alone)], ['600,1 600,1 600,1', [60, 10]]);
  assert.equal(alone.site?.servers, [2]);
  assert.match(codesOf(alone), 'sessions-assumed');

  const event = { __timestamp__: '2024-03-04T00:00:00Z', action: 'start', username: 'ann' };
  const withLog = await loadTrace(file('hub.jsonl', [event, event]), { gpuMetrics });
  assert.is(withLog.trace.hash, alone.trace.hash);
  assert.match(codesOf(withLog), 'log-unused');

  const memory = response('FB_USED', (minute) => (minute < 500 ? 1_000 : 2));
  const held = await loadTrace(file('both.json', [response('GPU_UTIL', busy), memory]));
  assert.equal([minutesOpen(held), held.site?.modelMb], [[500], 1_049]);
});

test('DCGM: each session has its own peak of GPU memory, with or without a log', async () => {
  const mib = (minute: number) => (minute < 100 ? 9_000 : minute > 300 ? 1_000 : 2);
  const metrics = (labels: object) =>
    file('peaks.json', [response('GPU_UTIL', busy, labels), response('FB_USED', mib, labels)]);
  const sizesOf = async (path: string, options = {}) =>
    (await loadTrace(path, options)).trace.sessions.gpuMemoryMb;
  assert.equal(await sizesOf(metrics({})), [9_437, 1_049]);
  const events = ['00', '02', '06', '09'].map((hour, at) => ({
    __timestamp__: `2024-03-04T${hour}:00:00Z`,
    action: at % 2 === 0 ? 'start' : 'stop',
    username: 'ann',
  }));
  const gpuMetrics = metrics({ pod: 'jupyter-ann' });
  assert.equal(await sizesOf(file('twice.jsonl', events), { gpuMetrics }), [9_437, 1_049]);
  const jobs = file('jobs.txt', [
    'JobID|User|Submit|Start|End|Elapsed|AllocTRES',
    '7|ann|2024-03-04T00:00:00|2024-03-04T00:00:00|2024-03-04T10:00:00|10:00:00|gres/gpu=2',
  ]);
  assert.equal(await sizesOf(jobs, { gpuMetrics: metrics({ hpc_job: '7' }) }), [9_437]);
});

test('DCGM: servers are told apart under each name of the host label', async () => {
  for (const name of ['Hostname', 'hostname', 'exported_hostname']) {
    const of = (host: string) =>
      response('GPU_UTIL', busy, { Hostname: undefined, hostname: 'prometheus', [name]: host });
    const { site, trace } = await loadTrace(file('hosts.json', [of('a'), of('b')]));
    assert.equal([site?.servers, trace.cells.count], [[2, 2], 6], name);
  }
});

test('DCGM with pods needs no log', async () => {
  const loaded = await loadTrace(file('pods.json', [response('GPU_UTIL', busy, { pod: 'ann' })]));
  assert.equal([minutesOpen(loaded), loaded.trace.users], [[600], ['', 'ann']]);
  assert.not.match(codesOf(loaded), 'sessions-assumed');
});

test("the recorder's heartbeats and repeated files count once", async () => {
  const row = (cell: number, start: number, end: number, use = 'no', kernel = 'a') => ({
    nbos_cells: 1,
    user: 'u',
    kernel,
    cell,
    start: T0 + start,
    end: T0 + end,
    gpu_use: use,
    gpus: 2,
    gpu_mb: kernel === 'a' ? 900 : 0,
  });
  const rows = [row(1, 1, 1), row(2, 5, 605, 'maybe'), row(2, 5, 305, 'maybe'), row(0, 0, 3_600)];
  const loaded = await loadTrace(file('cells.jsonl', [...rows, ...rows, row(1, 0, 1, 'no', 'b')]));
  assert.equal([cellsOf(loaded).join(' '), minutesOpen(loaded)], ['0,0 600,2', [60]]);
  assert.is(loaded.site?.modelMb, 900);
  assert.is(codesOf(loaded), 'gpu-use-assumed,kernels-without-gpus');
  const later = file('later.jsonl', [...rows, { ...rows[0], nbos_cells: 2 }]);
  await refuses(() => loadTrace(later), 'trace-bad-value', /later.jsonl:5.*version 1/);
});

for (const release of ['1d5c794e', '19b1e0f4', '06108c82', 'd17c6638', '3dbb4ef8', '64d6b1c2'])
  test(`the logs of the recorder of ${release} are read`, async () => {
    const loaded = await loadTrace(dataFile(`releases/${release}/recorder/cells.jsonl`));
    assert.is(
      cellsOf(loaded)
        .map((cell) => cell.map(Math.round))
        .join(' '),
      '0,0 2,1 1,1',
    );
    assert.is(loaded.site?.modelMb, 500);
    assert.is(codesOf(loaded), 'gpu-use-assumed');
  });

test('lines that are cut off are dropped and counted on request, wherever they are', async () => {
  const row = (cell: number) => ({
    nbos_cells: 1,
    user: 'u',
    kernel: 'a',
    cell,
    start: T0 + cell,
    end: T0 + cell + 1,
    gpu_use: 'yes',
    gpus: 1,
    gpu_mb: 1,
  });
  const cut = '{"nbos_cells": 1, "us';
  for (const at of [0, 1, 2, 3]) {
    const path = file('cut.jsonl', [
      ...[row(1), row(2), row(3)].toSpliced(at, 0, cut as never),
      cut,
    ]);
    const where = new RegExp(`cut.jsonl:${at + 1}: `);
    const { hint } = await refuses(() => loadTrace(path), 'file-corrupt', where);
    assert.match(hint, '--bad-rows drop');
    const loaded = await loadTrace(path, { badRows: 'drop' });
    assert.is(cellsOf(loaded).length, 3);
    assert.is(loaded.notes.find(({ message }) => message.includes('JSON object'))?.count, 2);
  }
});

test.run();
