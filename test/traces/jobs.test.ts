import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { detectFormat } from '../../traces/formats/detect.ts';
import { parseColumns } from '../../traces/formats/jobs/columns.ts';
import { JOB_FORMATS, type JobFormatName } from '../../traces/formats/jobs/known-formats.ts';
import { type LoadOptions, loadTrace } from '../../traces/formats/load.ts';
import { checkTrace } from '../../traces/inspect/check.ts';
import { jobNames } from '../../traces/native/trace.ts';
import { counts, rowsOf } from './rows.ts';
import { dataFile, put, refuses, scratchFolder } from './scratch.ts';

const folder = scratchFolder();
let files = 0;
const file = (text: string | Uint8Array, end = 'csv') =>
  put(join(folder, `jobs${files++}.${end}`), text);

/** Session, submission and run time in seconds, GPUs and user of every cell. */
async function jobsOf(text: string | Uint8Array, options: LoadOptions = {}) {
  const { trace } = await loadTrace(file(text), options);
  return rowsOf(trace).flatMap(({ id, cells }, s) =>
    cells.map(([submit, duration, gpus]) => {
      const user = trace.users[trace.sessions.user[s]!];
      return [id, submit / 1000, duration / 1000, gpus, user].join(' ');
    }),
  );
}

const LAB = `id,user,submitted,runtime_s,gpus
a1,ann,2024-05-01 09:00:00,1200,2
a2,ben,2024-05-01 09:03:00,600,1
a3,ann,2024-05-01 09:40:00,300,2
`;
const LAB_COLUMNS = 'submit=submitted,duration=runtime_s,gpus=gpus,user=user,id=id';
const LAB_JOBS = ['a1 0 1200 2 ann', 'a2 180 600 1 ben', 'a3 2400 300 2 ann'];

test('an unknown table is refused with a --columns hint that then reads it', async () => {
  const path = file(LAB);
  const error = await refuses(
    () => loadTrace(path),
    'format-unknown',
    /columns id, user, submitted/,
  );
  assert.is(error.hint, `If each row is a job, add: --columns ${LAB_COLUMNS}`);
  assert.equal(await jobsOf(LAB, { columns: LAB_COLUMNS }), LAB_JOBS);
  const { trace, notes } = await loadTrace(path, { columns: LAB_COLUMNS });
  assert.is(trace.originMs, Date.UTC(2024, 4, 1, 9));
  assert.is(
    notes.find(({ code }) => code === 'times-assumed')!.message,
    'submitted is taken as UTC (without a time zone); runtime_s is in seconds',
  );
});

test('the --columns hint is shell-quoted, and uses numbers for columns without names', async () => {
  const hint = async (text: string) => {
    return (await refuses(() => loadTrace(file(text)), 'format-unknown', /./)).hint;
  };
  assert.match(
    await hint('Job ID,Submit Time,Run time (min),GPU count\nx,2024-01-01 00:00,5,1\n'),
    /--columns 'submit=Submit Time,duration=Run time \(min\),gpus=GPU count,id=Job ID'$/,
  );
  assert.match(
    await hint('started,finished,n_gpus\n1,2,3\n'),
    /start=started,end=finished,gpus=n_gpus/,
  );
  assert.match(await hint('7,2024-01-01 00:00,5,1\n'), /--columns id=1,submit=2,duration=3:s/);
});

test('--columns selects the columns of a headerless file by number', async () => {
  const text = '7,0,400,60\n8,30,50,5\n';
  assert.equal(await jobsOf(text, { columns: 'id=1,submit=2,gpus=3:%,duration=4:min' }), [
    '7 0 3600 4 ',
    '8 30 300 0.5 ',
  ]);
});

test('separators, spaces, capitals, encodings, titles and quotes do not matter', async () => {
  const same = async (text: string | Uint8Array, columns = LAB_COLUMNS) =>
    assert.equal(await jobsOf(text, { columns }), LAB_JOBS, String(text).slice(0, 60));
  for (const separator of [';', '\t', '|']) await same(LAB.replaceAll(',', separator));
  await same(LAB.replaceAll(',', ' , ').replace('submitted', 'SUBMITTED'));
  await same(LAB.replaceAll('\n', '\r\n'));
  await same(`\ufeff${LAB}`);
  await same(Buffer.from(`\ufeff${LAB}`, 'utf16le'));
  await same(Buffer.from(`\ufeff${LAB}`, 'utf16le').swap16());
  await same(`Jobs of May\n\n${LAB}\n,,,,\n`);
  await same(`sep=;\n${LAB.replaceAll(',', ';')}`);
  await same(LAB.replaceAll(/[^,\n]+/g, '"$&"'));
  await same(LAB.replaceAll('\n', '|\n').replaceAll(',', '|'));
  await same(LAB.replace('runtime_s', 'Runtime S'), LAB_COLUMNS.replace('runtime_s', 'runtime-s'));
});

test('text in an old code page keeps its letters, and a note says so', async () => {
  const text = Buffer.from(LAB.replaceAll('ann', 'René'), 'latin1');
  const { trace, notes } = await loadTrace(file(text), { columns: LAB_COLUMNS });
  assert.equal(trace.users, ['', 'René', 'ben']);
  assert.is(counts(notes)['encoding-assumed'], 1);
});

test('numbers with a decimal comma are read, and ambiguous ones are refused', async () => {
  const columns = 'submit=t:s,duration=d:s,gpus=g';
  assert.equal(await jobsOf('t;d;g\n0;30,5;0,5\n1;1.234,5;1\n', { columns }), [
    'job-000001 0 30.5 0.5 ',
    'job-000002 1 1234.5 1 ',
  ]);
  // Another number of the file tells what the mark of 1.234 means.
  const last = async (text: string) => (await jobsOf(text, { columns })).at(-1);
  assert.is(await last('t;d;g\n0;30,5;1\n1;1.234;1\n'), 'job-000002 1 1234 1 ');
  assert.is(await last('t;d;g\n0;30.5;1\n1;1.234;1\n'), 'job-000002 1 1.234 1 ');
  assert.is(await last('t,d,g\n0,30.5,1\n1,"1,234",1\n'), 'job-000002 1 1234 1 ');
  await refuses(
    () => jobsOf('t;d;g\n0;1.234;1\n', { columns }),
    'trace-bad-value',
    /:2:d: found "1.234", and no other number shows/,
  );
});

test('timestamps are read in all common formats, and ambiguous dates are refused', async () => {
  const at = async (first: string, second: string, unit = '') => {
    const text = `t;d\n${first};1\n${second};1\n`;
    const { trace } = await loadTrace(file(text), { columns: `submit=t${unit},duration=d:s` });
    return [trace.originMs, trace.cells.submitMs[1]];
  };
  const noon = Date.UTC(2024, 0, 13, 12);
  for (const [first, second] of [
    ['2024-01-13 12:00', '2024-01-13 12:01'],
    ['2024-01-13T12:00:00.000Z', '2024-01-13T12:01:00Z'],
    ['2024-01-13 20:00:00+08:00', '2024-01-13 20:01:00+0800'],
    ['2024/01/13 12:00:00', '2024/01/13 12:01:00'],
    ['13.01.2024 12:00', '13.01.2024 12:01'],
    ['13/01/2024 12:00', '13/01/2024 12:01'],
    ['01/13/2024 12:00:00 PM', '01/13/2024 12:01:00 PM'],
    ['13 Jan 2024 12:00:00', '13-Jan-2024 12:01:00'],
    ['1705147200', '1705147260'],
    ['1705147200.000', '1705147260.000'],
    ['1705147200000', '1705147260000'],
  ] as const)
    assert.equal(await at(first, second), [noon, 60_000], first);
  assert.equal(await at('01/02/2024 12:00', '01/02/2024 12:01', ':dmy'), [
    Date.UTC(2024, 1, 1, 12),
    60_000,
  ]);
  await refuses(
    () => at('01/02/2024 12:00', '01/02/2024 12:01'),
    'trace-bad-value',
    /unambiguous date: add :dmy or :mdy/,
  );
});

test('the unit of durations comes from the header, start and end, or a flag; else a note says', async () => {
  const text = (name: string, value: string) => `submit,${name}\n2024-01-01 00:00,${value}\n`;
  const lasts = async (name: string, value: string, unit = '') =>
    (await jobsOf(text(name, value), { columns: `submit=submit,duration=${name}${unit}` }))[0];
  assert.is(await lasts('runtime_ms', '5000'), 'job-000001 0 5 1 ');
  assert.is(await lasts('Duration (min)', '2'), 'job-000001 0 120 1 ');
  assert.is(await lasts('walltime', '2', ':h'), 'job-000001 0 7200 1 ');
  assert.is(await lasts('walltime', '1-02:03:04'), 'job-000001 0 93784 1 ');
  assert.is(await lasts('walltime', '0 days 00:01:30'), 'job-000001 0 90 1 ');
  const { notes } = await loadTrace(file(text('walltime', '90')), {
    columns: 'submit=submit,duration=walltime',
  });
  assert.match(
    notes.find(({ code }) => code === 'times-assumed')!.message,
    /walltime is taken as seconds/,
  );
  const ends = 'start,end,took\n2024-01-01 00:00,2024-01-01 01:00,60\n';
  assert.equal(await jobsOf(ends, { columns: 'start=start,duration=took' }), [
    'job-000001 0 3600 1 ',
  ]);
});

test('Tiresias times are detected as seconds or minutes, and a note says which', async () => {
  const header = 'job_id,num_gpu,submit_time,iterations,model_name,duration,interval';
  const seconds = `${header}\n0,1,0,600,vgg19,160,30\n1,8,30,130,vgg11,150,23\n`;
  assert.equal(await jobsOf(seconds), ['0 0 160 1 ', '1 30 150 8 ']);
  const minutes = `${header}\n0,1,0,0,vgg19,160,0\n`;
  assert.equal(await jobsOf(minutes), ['0 0 9600 1 ']);
  assert.equal(await jobsOf(minutes, { timeUnit: 'seconds' }), ['0 0 160 1 ']);
  const { notes } = await loadTrace(file(minutes));
  assert.match(
    notes[0]!.message,
    /submit_time and duration are taken as minutes, because iterations and interval/,
  );
});

test('batch jobs stay jobs unless they are asked to be joined; their names are kept', async () => {
  const jobs = `job_id,num_gpu,submit_time,iterations,model_name,duration,interval
0,1,0,0,a,30,0
1,2,500,0,b,20,0
2,1,100,0,a,30,0
3,2,40,0,b,10,0
4,1,300,0,a,5,0
`;
  assert.is((await loadTrace(file(jobs))).trace.sessions.count, 5);
  const joined = await loadTrace(file(jobs), { sessions: 'gaps' });
  assert.is(joined.trace.sessions.count, 3);
  assert.equal([...jobNames(joined.trace)!].sort(), ['0', '1', '2', '3', '4']);
  const users = await loadTrace(file(LAB), { columns: LAB_COLUMNS, sessions: 'users' });
  assert.equal(
    rowsOf(users.trace).map(({ id, cells }) => [id, cells.length]),
    [
      ['ann', 2],
      ['ben', 1],
    ],
  );
  assert.match(users.notes.at(-1)!.message, /all jobs of a user/);
  const given = await loadTrace(file(LAB), { columns: `${LAB_COLUMNS},session=gpus` });
  assert.equal(given.trace.sessions.ids, ['2', '1']);
  await refuses(
    () => loadTrace(file(jobs), { sessions: 'users' }),
    'usage',
    /no column says whose the jobs are/,
  );
});

test('loadTrace refuses a malformed --columns, or one that names unknown fields or columns', async () => {
  const refused = (columns: string, text: RegExp) =>
    refuses(() => loadTrace(file(LAB), { columns }), 'usage', text);
  await refused('submit', /expected field=column, found "submit"/);
  await refused('submited=submitted', /unknown field "submited"/);
  await refused('submit=submitted', /expected duration=… or end=…/);
  await refused('submit=submited,duration=runtime_s', /has no column "submited"/);
  await refused('submit=submitted,duration=runtime_s:weeks', /unknown unit "weeks" of duration/);
  await refused('submit=submitted,submit=user', /submit is given twice/);
  assert.equal(parseColumns('submit=at, UTC,duration=d'), { submit: 'at, UTC', duration: 'd' });
});

/** What test/data/jobs holds, a file a format, and the jobs that it becomes. */
const PUBLISHED: Readonly<Record<JobFormatName, readonly string[]>> = {
  helios: ['11 0 3600 1 uA', '12 60 10 0 uB'],
  acme: ['5 0 60 8 u1'],
  'pai-tasks': ['4f05/worker 0 38 1 '],
  'pai-jobs': ['j1 0 537 1 u7'],
  'pai-instances': ['54db 0 2553 1 '],
  'pai-simulator': ['1 0 30 1 u1'],
  openb: ['p1 0 50 0.46 '],
  'alibaba-2025': ['i1 0 170 1 app_0', 'i2 100 60 1 app_0'],
  'alibaba-2026': ['9 0 41060 4 57'],
  'alibaba-genai': ['job-000001 0 32 1 G0'],
  philly: ['job-000001 0 66 2 11cb48'],
  sacct: ['21 0 3600 2 ann', '22 300 90000 4 ben'],
  'sacct-json': ['7 0 60 2 ann'],
  'slurm-db': ['11 0 3600 0 501'],
  swf: ['1 0 600 4 3'],
  pollux: ['ncf-0 0 46.8 1 ', 'bert-1 3 4860 4 '],
  tiresias: ['3 0 50 4 '],
};

for (const format of Object.keys(JOB_FORMATS) as JobFormatName[])
  test(`the ${format} format is detected from its first lines and read`, async () => {
    const text = readFileSync(dataFile(join('jobs', `${format}.csv`)));
    assert.is(await detectFormat(file(text)), format);
    assert.equal(
      await jobsOf(text, format === 'swf' ? { badRows: 'drop' } : {}),
      PUBLISHED[format],
    );
  });

test('checkTrace proposes a --columns flag for an unknown table', async () => {
  const { findings } = await checkTrace(file(LAB));
  assert.is(findings[0]!.hint, `If each row is a job, add: --columns ${LAB_COLUMNS}`);
});

test('the --columns hint includes measured GPU memory and load, but not total GPU memory', async () => {
  const path = file(
    'submitted,runtime_s,gpu_memory_total_gb,peak_gpu_mem_gb,gpu_util\n2024-05-01 09:00:00,60,24,5,40\n',
  );
  const columns =
    'submit=submitted,duration=runtime_s,gpu_memory=peak_gpu_mem_gb,gpu_load=gpu_util';
  const { findings } = await checkTrace(path);
  assert.is(findings[0]!.hint, `If each row is a job, add: --columns ${columns}`);
  assert.is((await loadTrace(path, { columns })).trace.cells.utilizationPct[0], 40);
});

test('running Slurm jobs are counted in a note, and an ambiguous Elapsed is refused', async () => {
  const rows = 'JobID|User|Submit|Start|End|Elapsed|AllocTRES\n';
  const job = '1|ann|2024-01-01T09:00:00|2024-01-01T09:01:00|Unknown|02:00:00|gres/gpu=2\n';
  const { trace, notes } = await loadTrace(file(rows + job));
  assert.is(trace.cells.durationMs[0], 7_200_000);
  assert.ok(notes.some(({ code, count }) => code === 'jobs-unfinished' && count === 1));
  await refuses(
    () => loadTrace(file(rows + job.replace('02:00:00', '30:15'))),
    'trace-bad-value',
    /30:15/,
  );
});

test("memory is read from Slurm's resource lists on request", async () => {
  const memoryOf = async (name: string, from: string, to: string): Promise<number> => {
    const text = readFileSync(dataFile(`jobs/${name}.csv`), 'utf8').replace(from, to + from);
    const columns = `memory=${name === 'sacct' ? 'AllocTRES' : 'tres.allocated'}:tres`;
    const { trace } = await loadTrace(file(text), { columns });
    return trace.shapes[trace.cells.shape[0]!]!.memoryMb;
  };
  assert.is(await memoryOf('sacct', 'cpu=8', 'gres/gpumem=1G,mem=1.50G,'), 1611);
  assert.is(
    await memoryOf('sacct-json', '{"type"', '{"type":"mem","name":"","count":1536},'),
    1611,
  );
});

test('a timestamp named s has no unit, and a wrong unit gets a warning', async () => {
  const text = 's,d\n1709510400000,60\n1709514000000,60\n';
  assert.match((await jobsOf(text, { columns: 'submit=s,duration=d:s' }))[1]!, ' 3600 60 ');
  const { notes } = await loadTrace(file(text), { columns: 'submit=s:s,duration=d:s' });
  assert.ok(notes.some(({ code }) => code === 'times-odd'));
});

test.run();
