import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { compareWithRecordedWaits } from '../../experiments/capacity/recorded-waits.ts';
import { type LoadOptions, loadTrace } from '../../traces/formats/load.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { parseClockDuration } from '../../traces/tables/times.ts';
import { parseConfig } from '../../util/config/config.ts';
import { works } from '../cli/here.ts';
import { dataFile, put, refuses, scratchFolder } from './scratch.ts';

// Nodes, partitions, time limits and waits in the logs of Slurm.

const folder = scratchFolder();
let files = 0;
const file = (text: string) => put(join(folder, `log${files++}`), text);
const AS_SLURM = { partitions: true, estimates: 'limits' } as const;
const MINUTE_MS = 60_000;
const YEAR_MS = 365 * 24 * 60 * MINUTE_MS;

/** An export of Slurm 22.05 with job chains, whose column Reserved has Slurm's own waits. */
const REAL_LOG = dataFile('sites/sacct-partitions.txt');
const REAL_SITE = {
  hostTypes: [
    { name: 'a', gpus: 4, maxHosts: 3, partitions: ['train'] },
    { name: 'b', gpus: 4, maxHosts: 2, partitions: ['dev'] },
  ],
};

function rowsIn(path: string, separator: string): Record<string, string>[] {
  const lines = readFileSync(path, 'utf8').trim().split('\n');
  const [names, ...rows] = lines.map((line) => line.split(separator));
  return rows.map((row) => Object.fromEntries(names!.map((name, at) => [name, row[at]!])));
}

async function factsOf(path: string, options: LoadOptions = AS_SLURM) {
  const { sessions, cells } = (await loadTrace(path, options)).trace;
  return [sessions.partition, cells.hostCount, cells.estimateMs, cells.recordedWaitMs];
}

const HEAD = 'JobID|User|Partition|Submit|Eligible|Start|End|Timelimit|NNodes|AllocTRES';
const at = (minute: number): string => `2026-02-02T09:0${minute}:00`;
const SACCT = `${HEAD}
1|ann|a|${at(0)}|${at(0)}|${at(1)}|${at(9)}|1-00:00:00|2|gres/gpu=6,node=2
2|ann|b|${at(0)}|${at(2)}|${at(5)}|${at(9)}|UNLIMITED|1|gres/gpu=1,node=1
3|ann|a,b|${at(0)}|Unknown|Unknown|Unknown|Partition_Limit|1-4|
`;
const FACTS = [
  ['a', 'b'],
  [2, 1],
  [24 * 60 * MINUTE_MS, YEAR_MS],
  [MINUTE_MS, 3 * MINUTE_MS],
];

test("Slurm's text, JSON and database give the same partitions, nodes, limits and waits", async () => {
  assert.equal(await factsOf(file(SACCT)), FACTS);
  const t = 1.77e9;
  const jsonWith = (limits: readonly unknown[]): string => {
    const jobs = limits.map((limit, job) => {
      const start = t + (job === 0 ? 60 : 300);
      const time = { submission: t, eligible: t + 120 * job, start, end: t + 540, limit };
      const allocated = [
        { type: 'node', name: '', count: 2 - job },
        { type: 'gres', name: 'gpu', count: 6 },
      ];
      return { job_id: job, user: 'ann', partition: 'ab'[job], time, tres: { allocated } };
    });
    return file(JSON.stringify({ jobs }));
  };
  assert.equal(await factsOf(jsonWith([1440, null])), FACTS);
  const numbers = [1440, 0].map((number) => ({ set: number > 0, infinite: number === 0, number }));
  assert.equal(await factsOf(jsonWith(numbers)), FACTS);
  const table = `id_job,partition,time_submit,time_eligible,time_start,time_end,timelimit,tres_alloc
1,a,${t},${t},${t + 60},${t + 540},1440,"4=2,1001=6"
2,b,${t},${t + 120},${t + 300},${t + 540},4294967295,"4=1,1001=1"`;
  assert.equal(await factsOf(file(table), { ...AS_SLURM, gpuTres: '1001' }), FACTS);
});

test('an export without AllocTRES is refused with the advice to export it, also with --columns', async () => {
  const path = file(SACCT.replace(/\|[^|\n]*$/gm, ''));
  const columns = 'submit=Submit,start=Start,end=End';
  for (const { hint } of [
    await refuses(() => loadTrace(path), 'format-unknown', /how many GPUs/),
    await refuses(() => loadTrace(path, { columns }), 'usage', /no column of GPUs/),
  ])
    assert.match(hint, /^Export AllocTRES/);
});

test('partitions and limits take effect only with their flags, which need their columns', async () => {
  const path = file(SACCT);
  assert.equal(await factsOf(path, {}), [undefined, FACTS[1], undefined, FACTS[3]]);
  const { notes } = await loadTrace(path);
  assert.match(notes.map(({ message }) => message).join(), 'the log has 2 partitions');
  const bare = file(SACCT.replace('Partition|', 'Account|').replace('Timelimit', 'Other'));
  await refuses(() => loadTrace(bare, { partitions: true }), 'usage', /^--partitions: no job/);
  await refuses(() => loadTrace(bare, { estimates: 'limits' }), 'usage', /has a time limit/);
  const columns = 'partition=Account,time_limit=Other';
  assert.equal(await factsOf(bare, { ...AS_SLURM, columns }), FACTS);
  const joined = { partitions: true, sessions: 'users' } as const;
  await refuses(() => loadTrace(path, joined), 'usage', /"ann" .* partitions a and b/);
  const minutes = file(SACCT.replace('1-00:00:00', '1440'));
  await refuses(() => loadTrace(minutes, AS_SLURM), 'usage', /:2:Timelimit: .* without a unit/);
});

test('a job gets at most one host for each of its GPUs', async () => {
  const rows = ['4|gres/gpu=2', '4|cpu=8', '1K|gres/gpu=1024'].map(
    (rest, job) => `${job}|ann|a|${at(0)}|${at(0)}|${at(0)}|${at(9)}|10:00|${rest}`,
  );
  const { trace, notes } = await loadTrace(file([HEAD, ...rows].join('\n')));
  assert.equal(trace.cells.hostCount, [2, 1, 1024]);
  assert.is(notes.find(({ code }) => code === 'nodes-without-gpus')!.count, 1);
});

test("Philly's and Helios's virtual clusters are partitions", async () => {
  const partitions = { partitions: true };
  const helios = await factsOf(dataFile('jobs/helios.csv'), partitions);
  assert.equal(
    [helios[0]!.slice(0, 2), helios[3]!.slice(0, 2)],
    [
      ['vcX', 'vcY'],
      [0, MINUTE_MS],
    ],
  );
  const philly = file(
    'timestamp,duration,num_gpus,gpu_time,cluster\n2017-10-09 07:01:55,66,1,66,11cb48',
  );
  assert.equal((await factsOf(philly, partitions))[0], ['11cb48']);
});

test('an imported trace keeps these facts, in its binary file and in its CSV files', async () => {
  const { trace } = await loadTrace(file(SACCT), AS_SLURM);
  const saved = join(folder, 'saved');
  writeNativeTrace(trace, saved);
  assert.equal(await factsOf(saved, {}), FACTS);
  put(join(saved, 'columns.bin'), 'damaged');
  assert.is((await loadTrace(saved)).trace.hash, trace.hash);
  assert.equal(await factsOf(saved, { arrivalRate: 2 }), FACTS.with(3, undefined as never));
});

test("cells.csv has each job's start and end, and the wait that a real Slurm reported", async () => {
  const out = join(folder, 'run');
  const config = file(JSON.stringify(REAL_SITE));
  const flags = '--partitions --estimates limits --policy batch-easy --fixed --ideal'.split(' ');
  await works(['simulate', '--trace', REAL_LOG, '--config', config, '--out', out, ...flags]);
  const cells = rowsIn(join(out, 'cells.csv'), ',');
  const logged = rowsIn(REAL_LOG, '|');
  assert.is(cells.length, logged.length);
  for (const job of logged) {
    const cell = cells.find((row) => row['job_id'] === job['JobID'])!;
    const ms = (column: string): number => Number(cell[column]);
    assert.is(ms('recorded_wait_ms'), parseClockDuration(job['Reserved']!));
    assert.is(ms('start_ms'), ms('submit_ms') + ms('delay_ms'));
    assert.is(ms('end_ms') - ms('start_ms'), parseClockDuration(job['Elapsed']!));
    assert.is(ms('host') < 3, job['Partition'] === 'train');
  }
  const cut = join(folder, 'cut');
  await works([
    'simulate',
    '--trace',
    REAL_LOG,
    '--config',
    config,
    '--out',
    cut,
    '--until',
    '1min',
    ...flags,
  ]);
  const unfinished = rowsIn(join(cut, 'cells.csv'), ',').filter(
    (row) => row['status'] === 'unfinished',
  );
  const kinds = unfinished.map((row) =>
    [row['host'] === '-1', row['start_ms'] === '', row['end_ms']].join(),
  );
  assert.equal([...new Set(kinds)].sort(), ['false,false,', 'true,true,']);
});

test('a run whose log was read without nodes and waits, as up to 0.9.0, can still be repeated', async () => {
  const job = `1|${at(0)}|00:05:00|gres/gpu=2`;
  const log = file(`JobID|Submit|Elapsed|AllocTRES\n${job}`);
  const out = join(folder, 'earlier');
  await works(['simulate', '--trace', log, '--policy', 'batch-fcfs', '--out', out]);
  const explain = () => works(['explain', out, '--session', '1', '--cell', '0']);
  const before = await explain();
  put(log, `JobID|Submit|Elapsed|AllocTRES|Start|NNodes\n${job}|${at(1)}|2`);
  assert.is(await explain(), before);
  put(log, `JobID|Submit|Elapsed|AllocTRES\n${job.replace('05', '06')}`);
  assert.is.not(await explain(), before);
});

test("the mean simulated wait is within a tenth of a real Slurm's, but only with its partitions", async () => {
  const today = { config: parseConfig(REAL_SITE, 'the test'), hosts: 5 };
  const ratio = async (options: LoadOptions): Promise<number> => {
    const waits = await compareWithRecordedWaits((await loadTrace(REAL_LOG, options)).trace, today);
    return waits!.simulated!.meanMs / waits!.recorded.meanMs;
  };
  assert.ok(Math.abs((await ratio(AS_SLURM)) - 1) < 0.1);
  assert.ok((await ratio({ estimates: 'limits' })) < 0.5);
});

test.run();
