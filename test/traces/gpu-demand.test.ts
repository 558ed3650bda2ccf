import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { type LoadOptions, loadTrace } from '../../traces/formats/load.ts';
import { checkTrace } from '../../traces/inspect/check.ts';
import { totalCellGpuMillisMs } from '../../traces/native/import-notes.ts';
import { readBytes } from '../../util/files/input.ts';
import { put, refuses, scratchFolder } from './scratch.ts';

// An import keeps the GPU time of its source, or fails until a flag accepts the difference.

const folder = scratchFolder();
let files = 0;
const file = (content: readonly string[] | Buffer): string =>
  put(
    join(folder, `log${files++}`),
    Buffer.isBuffer(content) ? content : `${content.join('\n')}\n`,
  );

async function gpuHours(lines: readonly string[], options: LoadOptions = {}): Promise<number> {
  return totalCellGpuMillisMs((await loadTrace(file(lines), options)).trace) / 3.6e9;
}

const ONE_HOUR = '2024-03-04T09:00:00|2024-03-04T09:00:00|2024-03-04T10:00:00|01:00:00';
const sacct = (...lists: string[]): string[] => [
  'JobID|Submit|Start|End|Elapsed|AllocTRES',
  ...lists.map((list, id) => `${id}|${ONE_HOUR}|${list}`),
];

test('loadTrace refuses a Slurm resource of unknown size until --gpu-tres gives it', async () => {
  const log = sacct('gres/gpu=1', 'cpu=4,gres/shard=4,gres/shard:a100=4', 'shard:2');
  const { hint } = await refuses(
    () => gpuHours(log),
    'trace-bad-value',
    /:3:AllocTRES: "gres\/shard"/,
  );
  assert.match(hint, '--gpu-tres gres/shard=1/8');
  assert.is(await gpuHours(log, { gpuTres: 'gres/shard=1/8' }), 1.75);
  assert.is(await gpuHours(log, { gpuTres: 'shard=0.125,shard:a100=0.25' }), 2.25);
  assert.is(await gpuHours(log, { gpuTres: 'gres/shard=0' }), 1);
  assert.is(await gpuHours(log, { badRows: 'drop' }), 1);
  await refuses(() => gpuHours(log, { gpuTres: 'shard=1/0' }), 'config-bad-value', /--gpu-tres/);
  const { usable, findings } = await checkTrace(file(log));
  assert.equal([usable, findings.find(({ hint }) => hint)?.hint], [false, hint]);
});

test('loadTrace accepts an unrelated resource beside GPUs, and rounds thirds so that they fit', async () => {
  assert.is(await gpuHours(sacct('gres/gpu=2,gres/scratch=10G')), 2);
  await refuses(() => gpuHours(sacct('gres/a100=2')), 'trace-bad-value', /gres\/a100/);
  assert.is(await gpuHours(sacct('gres/mps=1', 'gres/mps=3'), { gpuTres: 'mps=1/3' }), 1.333);
});

test('loadTrace refuses shared GPUs and claims of pods until --gpu-tres gives their size', async () => {
  const at = (hour: number): string => `2024-03-04T0${hour}:00:00Z`;
  const state = { terminated: { startedAt: at(1), finishedAt: at(2) } };
  const pods = (limits: object, resourceClaims: object[] = []): string[] => [
    JSON.stringify({
      items: [
        {
          metadata: { name: 'a', namespace: 'lab', creationTimestamp: at(1) },
          spec: { containers: [{ resources: { limits } }], resourceClaims },
          status: { phase: 'Succeeded', containerStatuses: [{ state }] },
        },
      ],
    }),
  ];
  for (const [name, log] of [
    ['nvidia.com/gpu.shared', pods({ 'nvidia.com/gpu.shared': 2 })],
    ['spec.resourceClaims', pods({}, [{}, {}])],
  ] as const) {
    await refuses(() => gpuHours(log), 'trace-bad-value', new RegExp(name));
    assert.is(await gpuHours(log, { gpuTres: `${name}=1/4` }), 0.5);
  }
});

test("loadTrace refuses a PBS site's own GPUs and running GPU jobs, but not running CPU jobs", async () => {
  const record = (type: string, id: number, resource: string): string =>
    `03/04/2024 10:00:00;${type};${id}.pbs;user=a ctime=1709542800 start=1709542800 end=1709546400 Resource_List.${resource}`;
  const own = [record('E', 1, 'ngpus_a100=2')];
  await refuses(() => gpuHours(own), 'trace-bad-value', /ngpus_a100/);
  assert.is(await gpuHours(own, { gpuTres: 'ngpus_a100' }), 2);
  const ended = record('E', 1, 'ngpus=1');
  assert.is(await gpuHours([ended, record('S', 2, 'ncpus=4')]), 1);
  const running = [ended, record('S', 2, 'ngpus=1')];
  await refuses(() => gpuHours(running), 'trace-bad-value', /:2: 50 % of the GPU-hours/);
  assert.is(await gpuHours(running, { badRows: 'drop' }), 1);
});

test('loadTrace takes the request of an SWF job without processors, and refuses one without both', async () => {
  const job = (requested: number): string[] => [
    `1 0 0 3600 -1 -1 -1 ${requested} -1 -1 1 1 1 -1 -1 1 -1 -1`,
  ];
  assert.is(await gpuHours(job(4)), 4);
  await refuses(() => gpuHours(job(-1)), 'trace-bad-value', /processors/);
});

test('loadTrace refuses to ignore a column of GPUs, or to round 1.5 GPUs up, without a flag', async () => {
  const log = ['at,run,gpus', '0,3600,1.5'];
  const columns = 'submit=at:s,duration=run:s';
  await refuses(() => gpuHours(log, { columns }), 'usage', /has the column "gpus"/);
  assert.is(await gpuHours(log, { columns: `${columns},gpus=1` }), 1);
  const named = { columns: `${columns},gpus=gpus` };
  await refuses(() => gpuHours(log, named), 'trace-bad-value', /rounded up/);
  assert.is(await gpuHours(log, { ...named, badRows: 'drop' }), 2);
});

test("loadTrace takes a Kalos job's run time from start to end, without its time in the queue", async () => {
  const at = (time: string): string => `2023-06-01 ${time}:00+00:00`;
  const log = [
    'job_id,user,node_num,gpu_num,cpu_num,type,state,submit_time,start_time,end_time,duration,queue,gpu_time',
    `a,u,1,4,16,Other,COMPLETED,${at('08:00')},${at('10:00')},${at('11:00')},10800,7200,43200`,
    `b,u,1,2,8,Eval,CANCELLED,${at('09:00')},,${at('11:30')},9000,,18000`,
  ];
  assert.is(await gpuHours(log), 4);
});

test('loadTrace reads local times across the end of summer time, and refuses other reversed times', async () => {
  const log = (day: string, times: string, elapsed: string, zone = ''): string[] => [
    'JobID|Submit|Start|End|Elapsed|AllocTRES',
    `1|${times.replaceAll(/[\d:]+/g, `2024-${day}T$&:00${zone}`)}|${elapsed}|gres/gpu=1`,
  ];
  assert.is(await gpuHours(log('10-27', '02:50|02:05|03:05', '01:00:00')), 1);
  assert.is(await gpuHours(log('11-03', '01:00|01:50|01:20', '')), 0.5);
  for (const reversed of [
    log('10-27', '14:50|14:05|15:05', '01:00:00'),
    log('10-27', '03:10|02:05|03:05', '01:00:00'),
    log('07-27', '02:50|02:05|03:05', '01:00:00'),
    log('10-27', '02:50|02:05|03:05', '01:00:00', 'Z'),
  ])
    await refuses(() => gpuHours(reversed), 'trace-bad-value', /a time not before Submit/);
});

test('loadTrace leaves out rows of totals, and keeps a job that is only named so', async () => {
  const jobs = [
    'job_id,num_gpu,submit_time,duration',
    '0,1,0,3600',
    '1,2,600,3600',
    '2,4,1200,3600',
  ];
  const options = { timeUnit: 's' } as const;
  for (const row of [
    'Total,7,1800,10800',
    'Grand Total,7,,10800',
    'Summe,,,10800',
    'Average,2,600,3600',
    'all,7,1800,10800',
  ]) {
    const { trace, notes } = await loadTrace(file([...jobs, row]), options);
    assert.equal(
      [trace.cells.count, notes.some(({ code }) => code === 'totals-row')],
      [3, true],
      row,
    );
  }
  assert.is(await gpuHours([...jobs, 'sum,1,1300,7200'], options), 9);
  assert.is(await gpuHours([...sacct('gres/gpu=1'), 'Total||||01:00:00|gres/gpu=1']), 1);
});

/** A zstd frame of `blocks` blocks, each of which stands for 128 KiB of one letter. */
function zstdOfOneLetter(blocks: number, windowDescriptor = 0x58): Buffer {
  const block = Buffer.of(0x02, 0x00, 0x10, 0x61);
  const header = Buffer.of(0x28, 0xb5, 0x2f, 0xfd, 0, windowDescriptor);
  return Buffer.concat([header, ...Array(blocks).fill(block), Buffer.of(1, 0, 0)]);
}

test('readBytes unpacks zstd only as far as it is read, and refuses a huge window', async () => {
  const before = process.memoryUsage().arrayBuffers;
  for await (const _ of readBytes(file(zstdOfOneLetter(8_000)))) {
    assert.ok(process.memoryUsage().arrayBuffers - before < 100e6);
    break;
  }
  const wide = file(zstdOfOneLetter(8, 0xa0));
  await refuses(() => loadTrace(wide), 'file-corrupt', /window is larger than 128 MiB/);
});

test('readBytes refuses a file that unpacks to more than 500 times its size', async () => {
  const path = file(Buffer.concat(Array(140).fill(gzipSync(Buffer.alloc(1e6, 'a')))));
  const readAll = async (): Promise<void> => {
    for await (const _ of readBytes(path));
  };
  await refuses(readAll, 'file-corrupt', /more than 500 times its size/);
});

test.run();
