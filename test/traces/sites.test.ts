import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { type LoadOptions, loadTrace } from '../../traces/formats/load.ts';
import { totalCellGpuMillisMs } from '../../traces/native/import-notes.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { rowsOf } from './rows.ts';
import { dataFile, put, refuses, scratchFolder } from './scratch.ts';

// The logs that sites have: Slurm, Kubernetes, JupyterHub.

const HOUR_MS = 3_600_000;
const folder = scratchFolder();
let files = 0;
const file = (text: string | Uint8Array) => put(join(folder, `log${files++}`), text);
const site = (name: string) => dataFile(join('sites', name));

async function read(path: string, options: LoadOptions = {}) {
  const loaded = await loadTrace(path, options);
  const note = (code: string) => loaded.notes.find((each) => each.code === code);
  return { ...loaded, note, gpuHours: totalCellGpuMillisMs(loaded.trace) / 1_000 / HOUR_MS };
}

const KUBECTL = 'submit=CREATED,end=FINISHED,gpus=GPU,user=NAMESPACE,id=NAME,cpus=CPU,memory=MEM';
const SLURM_DB = 'submit=time_submit,start=time_start,end=time_end,gpus=tres_alloc:tres';
const CASES: readonly (readonly [string, jobs: number, gpuHours: number, LoadOptions?])[] = [
  ['alibaba-2025-open-ends.csv', 4, 25],
  ['sacct-quote.txt', 3, 4],
  ['sacct-requeued.txt', 2, 61],
  ['sacct-gres.txt', 3, 9],
  ['sacct.json', 2, 6],
  ['slurm-db.csv', 3, 6, { gpuTres: '1002' }],
  ['slurm-db.csv', 3, 6, { gpuTres: '1002', columns: SLURM_DB }],
  ['kubectl-pods.json', 2, 4],
  ['kubectl-columns.txt', 2, 2, { columns: KUBECTL, badRows: 'drop' }],
];
for (const [name, jobs, gpuHours, options] of CASES)
  test(`${name} has ${jobs} jobs of ${gpuHours} GPU-hours`, async () => {
    const found = await read(site(name), options);
    assert.equal([found.trace.cells.count, found.gpuHours], [jobs, gpuHours]);
  });

test('the first note gives the share of GPU-hours cut or left out, and survives an import', async () => {
  const cut = await read(site('alibaba-2025-open-ends.csv'));
  assert.match(cut.notes[0]!.message, /^96 % of the GPU-hours \(24 of 25\) /);
  // Pod c ran from 09:20 on when the log ended at 11:10.
  const pods = await read(site('kubectl-columns.txt'), { columns: KUBECTL, badRows: 'drop' });
  assert.is(pods.note('jobs-without-times')!.gpuHours, 110 / 60);
  assert.is(pods.note('jobs-without-times')!.share!.toFixed(3), '0.478');
  assert.equal(pods.trace.shapes[0], {
    cpuMillis: 500,
    memoryMb: 17_180,
    gpuMillis: 2_000,
    vramMb: 32_000,
  });
  writeNativeTrace(cut.trace, join(folder, 'kept'), { notes: cut.notes });
  assert.equal((await read(join(folder, 'kept'))).notes, [cut.notes[0]]);
  const bad = await read(file('submit,run\n0,3600\n1,x\n'), {
    columns: 'submit=submit,duration=run',
    badRows: 'drop',
  });
  assert.match(bad.note('work-unread')!.message, /^50 % .* as large as the average job/);
  assert.is(bad.note('gpus-assumed')!.gpuHours, 1);
});

test('numeric Slurm TRES ids are refused until --gpu-tres names the GPU', async () => {
  const { hint } = await refuses(() => loadTrace(site('slurm-db.csv')), 'usage', /:2:tres_alloc/);
  assert.match(hint, '--gpu-tres 1002');
});

const TIMES = '2024-03-04T09:00:00|2024-03-04T09:00:00|2024-03-04T10:00:00|01:00:00';
const gpusOf = async (text: string) =>
  rowsOf((await read(file(text))).trace).map(({ id, gpus }) => `${id} ${gpus}`);

test("sacct's fields may hold its separator", async () => {
  const rows = [`1|a|b|ann|${TIMES}|gres/gpu=2|x`, `2|a|ann|${TIMES}|gres/gpu=4|cat x | wc | "y`];
  const text = `JobID|JobName|User|Submit|Start|End|Elapsed|AllocTRES|SubmitLine\n${rows.join('\n')}\n`;
  assert.equal(await gpusOf(text), ['1 2', '2 4']);
  assert.equal((await read(file(text))).trace.users, ['', 'ann']);
});

test('sacct: GPU counts are read from AllocTRES, AllocGRES or ReqGRES', async () => {
  const forms = [
    'cpu=4||gpu:v100',
    'cpu=4|7696487:6|',
    '||PER_NODE:gpu:4',
    '||PER_JOB:gpu:4',
    'gres/gpumem=4G,gres/gpu=1||gpu:8',
    'cpu=1||',
  ];
  const rows = forms.map((form, id) => `${id}|${TIMES}|2|${form}\n`).join('');
  const found = await gpusOf(
    `JobID|Submit|Start|End|Elapsed|NNodes|AllocTRES|AllocGRES|ReqGRES\n${rows}`,
  );
  assert.equal(found, ['0 2', '1 6', '2 8', '3 4', '4 1', '5 0']);
});

test('sacct exports are read after pandas or a spreadsheet, and repeated rows count once', async () => {
  const times = '2024-03-04 09:00:00,2024-03-04 09:00:00,2024-03-04 10:00:00,0 days 01:00:00';
  const ids = ['17.0', '17.0', '17.1', '18.0'];
  const pandas = ids.map((id, at) => `${at},${id},${times},"cpu=4,gres/gpu=2"\n`).join('');
  assert.equal(await gpusOf(`,JobID,Submit,Start,End,Elapsed,AllocTRES\n${pandas}`), [
    '17.0 2',
    '18.0 2',
  ]);
  const sheet =
    'JobID;Submit;Start;End;Elapsed;AllocTRES\n5;3/14/2024 9:00;3/14/2024 9:00;3/14/2024 9:30;12:30:00 AM;gres/gpu=2\n';
  assert.is((await read(file(sheet))).gpuHours, 1);
  const twice = `JobID|Submit|Start|End|Elapsed|AllocTRES\n${`1|${TIMES}|gres/gpu=2\n`.repeat(2)}`;
  assert.equal(await gpusOf(twice), ['1 2']);
});

test('pods: containers add up, running ones are cut, pending ones left out, also in UTF-16', async () => {
  const list = JSON.parse(readFileSync(site('kubectl-pods.json'), 'utf8'));
  const [a, b] = list.items;
  a.spec.containers.push({ resources: { requests: { 'nvidia.com/gpu': 1, cpu: '2' } } });
  const running = {
    phase: 'Running',
    containerStatuses: [{ state: { running: { startedAt: '2024-03-04T10:10:00Z' } } }],
  };
  list.items.push({ ...b, metadata: { ...b.metadata, name: 'c' }, status: running });
  list.items.push({ ...b, metadata: { ...b.metadata, name: 'd' }, status: { phase: 'Pending' } });
  const { trace, gpuHours, note } = await read(
    file(Buffer.from(`\ufeff${JSON.stringify(list)}`, 'utf16le')),
  );
  assert.equal(trace.sessions.ids, ['team-a/a', 'team-a/b', 'team-a/c']);
  assert.equal(
    [gpuHours, trace.shapes[0]!.cpuMillis, note('jobs-unfinished')!.gpuHours],
    [6, 2_500, 1],
  );
});

test('a list inside an object is a table, with dotted paths through objects and lists', async () => {
  const runs = Array.from({ length: 150 }, (_, at) => ({
    t: { queued: at * 60, ran: 600 },
    // Only late rows have this member.
    slots: [at < 120 ? {} : { 'nvidia.com/gpu': 6 }],
    rank: at,
    due: at * 60 + 900,
  }));
  const path = file(JSON.stringify({ meta: { tags: [{ a: 1 }] }, result: { runs } }, null, 1));
  const columns =
    'submit=t.queued,duration=t.ran,cpus=slots.0.nvidia.com/gpu,priority=rank,deadline=due';
  const { trace, note } = await read(path, { columns });
  assert.match(note('list-assumed')!.message, '"result.runs"');
  assert.is(trace.shapes.at(-1)!.cpuMillis, 6_000);
  assert.equal([trace.cells.priority![149], trace.cells.dueInMs![149]], [149, 900_000]);
  await refuses(
    () => loadTrace(path, { columns, jsonList: 'result.jobs' }),
    'trace-bad-header',
    /no array "result.jobs"/,
  );
  // Priorities and deadlines survive the native format, with and without its binary columns.
  const out = join(folder, 'ranked');
  writeNativeTrace(trace, out);
  assert.equal((await read(out)).trace.cells.dueInMs, trace.cells.dueInMs);
  put(join(out, 'columns.bin'), 'damaged');
  assert.is((await read(out)).trace.hash, trace.hash);
});

test("JupyterHub's log alone gives sessions, and cells that are said to be estimated", async () => {
  const { trace, gpuHours, notes } = await read(site('jupyterhub-events.jsonl'), { serverGpus: 2 });
  assert.equal(
    rowsOf(trace).map(({ startMs, endMs }) => (endMs - startMs) / HOUR_MS),
    [3, 8],
  );
  assert.is(gpuHours, 11 * 2 * 0.25);
  assert.match(notes[0]!.message, /^100 % of the GPU-hours .* are estimated/);
});

test("JupyterHub's log with DCGM's samples gives the cells that ran", async () => {
  const at = (hour: number) => Date.UTC(2024, 2, 4, 0, hour * 60) / 1_000;
  const event = (hour: number, action: string, username: string) =>
    JSON.stringify({
      __timestamp__: new Date(at(hour) * 1_000).toISOString().replace('Z', '+00:00Z'),
      action,
      username,
      servername: '',
    });
  const log = [
    event(9, 'start', 'user@email.com'),
    event(10, 'start', 'b.c'),
    event(10, 'start', 'cpu'),
    event(11, 'stop', 'old'),
    event(12, 'stop', 'user@email.com'),
    event(13, 'stop', 'b.c'),
  ];
  const series = (
    pod: string,
    UUID: string,
    from: number,
    to: number,
    busy: (hour: number) => boolean,
  ) => ({
    metric: { __name__: 'DCGM_FI_DEV_GPU_UTIL', pod: 'exporter', exported_pod: pod, UUID },
    values: Array.from({ length: (to - from) * 60 }, (_, minute) => [
      at(from) + minute * 60,
      busy(from + minute / 60) ? '80' : '0',
    ]),
  });
  const answer = (...result: unknown[]) =>
    JSON.stringify({ status: 'success', data: { resultType: 'matrix', result } });
  const hashed = 'jupyter-user-email-com---0925f997';
  const gpuMetrics = file(
    // Two queries, which overlap by an hour.
    answer(
      series(hashed, 'A', 9, 11, (hour) => hour >= 10),
      series('trainer', 'D', 9, 10, () => true),
    ) +
      answer(
        series(hashed, 'A', 10, 12, (hour) => hour < 11),
        ...['B', 'C'].map((gpu) => series('jupyter-b-2ec', gpu, 10, 13, (hour) => hour >= 12)),
      ),
  );
  const path = file(log.join('\n'));
  const { trace, note } = await read(path, { gpuMetrics, badRows: 'drop' });
  assert.equal(
    rowsOf(trace).map(({ id, gpus, cells }) => [id, gpus, cells]),
    [
      ['user@email.com#1', 1, [[HOUR_MS, HOUR_MS, 1]]],
      ['b.c#1', 2, [[3 * HOUR_MS, HOUR_MS, 2]]],
    ],
  );
  assert.equal([note('work-of-others')!.share, note('servers-without-gpus')!.count], [0.25, 2]);
  const strangers = file(answer(series('trainer', 'D', 9, 10, () => true)));
  await refuses(
    () => loadTrace(path, { gpuMetrics: strangers }),
    'trace-empty',
    /found GPUs of trainer/,
  );
});

test.run();
