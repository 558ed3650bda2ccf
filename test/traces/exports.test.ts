import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { detectFormat } from '../../traces/formats/detect.ts';
import { loadTrace } from '../../traces/formats/load.ts';
import { checkTrace } from '../../traces/inspect/check.ts';
import { rowsOf } from './rows.ts';
import { put, refuses, scratchFolder } from './scratch.ts';

// What schedulers, clusters and spreadsheets export, and what people make of it.

const folder = scratchFolder();
let files = 0;
const file = (text: string) => put(join(folder, `export${files++}`), text);

/** The flag that the refusal of a file proposes for it. */
async function proposed(text: string): Promise<string> {
  const { hint } = await refuses(() => loadTrace(file(text)), 'format-unknown', /./);
  return /--columns '?([^']*)/.exec(hint)![1]!;
}

/** Each job as `id submission duration`, in seconds, and all that was noted. */
async function read(text: string, columns: string) {
  const { trace, notes } = await loadTrace(file(text), { columns });
  const jobs = rowsOf(trace).flatMap(({ id, cells }) =>
    cells.map(([submit, duration]) => `${id} ${submit / 1000} ${duration / 1000}`),
  );
  return { jobs, notes: notes.map(({ message }) => message).join('\n') };
}

/** Reads a file as its refusal proposes. */
const readAsProposed = async (text: string) => read(text, await proposed(text));

test('JSON lines and arrays are tables whose columns are their members', async () => {
  const objects = [
    { job: 'a', submitted: 1_711_785_600_000, runtime: 3_600_000, request: { gpus: 2 } },
    { job: 'b', submitted: 1_711_785_660_000, runtime: 120_000, request: { gpus: 1 }, more: [1] },
  ].map((job) => JSON.stringify(job));
  for (const text of [`${objects.join('\n')}\n`, `[${objects.join(',\n')}]`]) {
    const columns = await proposed(text);
    assert.is(columns, 'submit=submitted,duration=runtime,gpus=request.gpus,id=job');
    const { jobs, notes } = await read(text, columns);
    assert.equal(jobs, ['a 0 3600', 'b 60 120']);
    assert.match(notes, /submitted and runtime are taken as milliseconds/);
  }
  await refuses(
    () =>
      loadTrace(file(`${objects.join('\n')}\n{"job":`), {
        columns: 'submit=submitted,duration=runtime,gpus=1',
      }),
    'file-corrupt',
    /:3: expected a JSON object/,
  );
});

test('a JSON table of a known format needs no flag', async () => {
  const job = { job_id: '7', user: 'u', vc: 'v', gpu_num: 1, cpu_num: 4, node_num: 1 };
  const times = { submit_time: '2020-04-01 00:00:00', duration: 60 };
  assert.is(await detectFormat(file(JSON.stringify([{ ...job, ...times }]))), 'helios');
});

test('a Slurm job arrives when it became eligible, and a log without that time says so', async () => {
  const at = (hour: number): string => `2026-02-02T0${hour}:00:00`;
  const rows = [
    ['JobID', 'Eligible', 'Submit', 'Start', 'End', 'AllocTRES'],
    ['1', at(0), at(0), at(0), at(2), 'gres/gpu=1'],
    ['2', at(2), at(0), at(3), at(4), 'gres/gpu=1'],
    ['3', 'Unknown', at(1), at(4), at(5), 'gres/gpu=1'],
    ['4', at(9), at(3), at(5), at(6), 'gres/gpu=1'],
  ];
  const log = (table: string[][]): string => table.map((row) => `${row.join('|')}\n`).join('');
  const whole = await read(log(rows), '');
  assert.equal(whole.jobs, ['1 0 7200', '3 3600 3600', '2 7200 3600', '4 10800 3600']);
  assert.not.match(whole.notes, 'Eligible');
  const without = await read(log(rows.map((row) => row.toSpliced(1, 1))), '');
  assert.match(without.notes, 'the log has no column Eligible');
  const time = { submission: 1.77e9, start: 1.77e9 + 90, end: 1.77e9 + 99, elapsed: 9 };
  const tres = { allocated: [{ type: 'gres', name: 'gpu', count: 1 }] };
  const jobs = [0, 60].map((late, job_id) => {
    return { job_id, user: 'ann', tres, time: { ...time, eligible: time.submission + late } };
  });
  assert.equal((await read(JSON.stringify({ jobs }), '')).jobs, ['0 0 9', '1 60 9']);
});

test('loadTrace refuses fixed-width sacct output, and suggests --parsable2', async () => {
  const text = `       JobID              Submit    Elapsed  AllocTRES
------------ ------------------- ---------- ----------
          21 2024-03-30T08:10:38   01:00:00 billing=4+
`;
  const error = await refuses(() => loadTrace(file(text)), 'trace-bad-header', /cut off to fit/);
  assert.match(error.hint, /--parsable2/);
});

test('steps of Slurm jobs are no jobs of their own, whatever columns are named', async () => {
  const text = `JobID|Submit|Start|End
21|2024-03-30T08:00:00|2024-03-30T08:01:00|2024-03-30T09:01:00
21.batch|2024-03-30T08:01:00|2024-03-30T08:01:00|2024-03-30T09:01:00
21.0|2024-03-30T08:01:00|2024-03-30T08:01:00|2024-03-30T09:01:00
22.0|2024-03-30T08:02:00|2024-03-30T08:02:00|2024-03-30T08:03:00
`;
  const { jobs, notes } = await read(text, 'id=JobID,submit=Submit,start=Start,end=End,gpus=1');
  assert.equal(jobs, ['21 0 3600', '22.0 120 60']);
  assert.match(notes, /left out: parts of other jobs/);
});

test('run times of a table without starts include the wait, and a note says so', async () => {
  const text = 'job,submit_time,end_time\n1,30/03/2024 08:00,30/03/2024 09:00\n';
  assert.is(await proposed(text), 'submit=submit_time,end=end_time,id=job');
  const { jobs, notes } = await readAsProposed(text);
  assert.equal(jobs, ['1 0 3600']);
  assert.match(notes, /with the time in the queue/);
});

test('times are said to be UTC only where they name no time zone', async () => {
  const notes = async (time: string) =>
    (await read(`at,runtime\n${time},5\n`, 'submit=at,duration=runtime:min')).notes;
  for (const time of [
    '2024-03-30 08:00',
    '2024-03-30',
    '30.03.2024 08:00:00',
    '2024-03-30T08:00:00',
  ])
    assert.match(await notes(time), /at is taken as UTC \(.*\); runtime is in minutes/);
  for (const time of ['2024-03-30 08:00Z', '2024-03-30T08:00:00.123+02:00', '2024-03-30 08:00 UTC'])
    assert.not.match(await notes(time), /is taken as UTC/);
});

test('durations are read as Go, Kubernetes and ISO 8601 write them', async () => {
  const text = `pod,start,duration
a,2024-03-30T08:00:00Z,1h0m30s
b,2024-03-30T08:00:00Z,5m
c,2024-03-30T08:00:00Z,PT2H
d,2024-03-30T08:00:00Z,1d2h
`;
  const { jobs } = await readAsProposed(text);
  assert.equal(jobs, ['a 0 3630', 'b 0 300', 'c 0 7200', 'd 0 93600']);
});

test('a column with repeated names is not proposed as id, and is refused with a hint if used', async () => {
  const text = `,Name,Created,Runtime
0,train,2024-03-30T08:00:00Z,60
1,train,2024-03-30T08:05:00Z,60
`;
  assert.is(await proposed(text), 'submit=Created,duration=Runtime');
  await refuses(
    () => loadTrace(file(text), { columns: 'submit=Created,duration=Runtime,id=Name' }),
    'trace-duplicate',
    /"train" exists twice; if such names repeat, leave id= out of --columns/,
  );
});

test('the --columns hint detects the submit column by its dates, and puts ? for unknown ones', async () => {
  const text = 'Nummer;Eingereicht;Laufzeit (h)\n1;30.03.2024 08:00;0,5\n2;30.03.2024 08:10;1,25\n';
  const { hint } = await refuses(() => loadTrace(file(text)), 'format-unknown', /./);
  assert.is(
    hint,
    "If each row is a job, replace each ? with a column's name and add: --columns 'submit=Eingereicht,duration=?'",
  );
  const { jobs } = await read(text, 'submit=Eingereicht,duration=Laufzeit (h)');
  assert.equal(jobs, ['job-000001 0 1800', 'job-000002 600 4500']);
});

test('checkTrace warns of implausible GPU counts, and of counts that no host has', async () => {
  const found = async (gpus: readonly number[], flags = '') => {
    const rows = gpus.map((count, i) => `${i * 60},60,${count}\n`).join('');
    const columns = `submit=at:s,duration=runtime:s,gpus=g${flags}`;
    const path = file(`at,runtime,g\n${rows}`);
    const { findings } = await checkTrace(path, { columns }, { gpusPerHost: 8 });
    return findings.filter(({ severity }) => severity === 'warning').map(({ code }) => code);
  };
  assert.equal(await found([1, 2, 8]), []);
  assert.equal(await found([1, 2, 16]), ['oversize']);
  assert.equal(await found([50, 100, 100]), ['odd-gpus', 'oversize']);
  assert.equal(await found([50, 100, 100], ':%'), []);
  assert.equal(await found([0, 0]), ['no-gpus']);
});

test.run();
