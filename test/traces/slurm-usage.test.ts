import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { type LoadOptions, loadTrace } from '../../traces/formats/load.ts';
import { put, refuses, scratchFolder } from './scratch.ts';

const TIMES = '2026-03-02T09:00:00|2026-03-02T09:00:00|2026-03-02T10:00:00';
/** The trace's value for a load that is not known. */
const UNKNOWN = 255;

const row = (id: string, gpus: number, last = '', times = TIMES): string =>
  `${id}|ann|${times}|cpu=4,gres/gpu=${gpus}|${last}`;
const used = (memory: string, load: number): string =>
  `cpu=00:50:00,gres/gpumem=${memory},gres/gpuutil=${load},mem=2000000K`;

async function load(lastColumns: string, rows: string[], options: LoadOptions = {}) {
  const text = [`JobID|User|Submit|Start|End|AllocTRES|${lastColumns}`, ...rows, ''].join('\n');
  const loaded = await loadTrace(put(join(scratchFolder(), 'jobs.txt'), text), options);
  const { sessions, cells } = loaded.trace;
  return {
    format: loaded.format,
    memory: sessions.gpuMemoryMb && [...sessions.gpuMemoryMb],
    loads: [...cells.utilizationPct],
    missing: loaded.notes.find(({ code }) => code === 'gpu-memory-missing')?.count ?? 0,
  };
}

test('a job gets the highest GPU memory and load of its own steps, on one of its GPUs', async () => {
  const { memory, loads, missing } = await load('TRESUsageInTot', [
    row('7', 1),
    row('7.batch', 1, used('0', 0)),
    row('7.0', 1, used('1300M', 9)),
    row('7.1', 1, used('1G', 30)),
    row('8', 1, '', '2026-03-02T09:00:00|Unknown|Unknown'),
    row('8.batch', 1, used('20G', 99)),
    row('9', 2),
    row('9.batch', 2, used('8000M', 150)),
    row('90', 1),
    row('90.batch', 1, used('0', 0)),
  ]);
  assert.equal(memory, [1364, 4195, -1]);
  assert.equal(loads, [30, 75, UNKNOWN]);
  assert.is(missing, 1);
});

test("one task's peak does not give the memory of a job with several GPUs", async () => {
  const rows = [row('9', 2), row('9.batch', 2, used('8000M', 150))];
  const { memory, missing } = await load('TRESUsageInMax', rows);
  assert.equal([memory, missing], [undefined, 1]);
});

test('an absurd gres/gpumem is unknown, with a warning that names its place', async () => {
  const rows = [
    row('7', 1),
    row('7.0', 1, used('16777215T', 9)),
    row('8', 1),
    row('8.0', 1, used('1G', 5)),
  ];
  const { memory, loads } = await load('TRESUsageInTot', rows);
  assert.equal(memory, [-1, 1074]);
  assert.equal(loads, [9, 5]);
  const text = ['JobID|User|Submit|Start|End|AllocTRES|TRESUsageInTot', ...rows, ''].join('\n');
  const { notes } = await loadTrace(put(join(scratchFolder(), 'jobs.txt'), text));
  assert.match(notes.find(({ code }) => code === 'gpu-memory-absurd')!.first, 'jobs.txt:3');
});

test('a malformed measurement is refused with its place', async () => {
  await refuses(
    () => load('TRESUsageInMax', [row('7', 1), row('7.batch', 1, used('much', 1))]),
    'trace-bad-value',
    /jobs.txt:3.*gres\/gpumem=1300M/,
  );
});

test('--columns adds memory and load to a recognised format, and overrides what Slurm has', async () => {
  const rows = [row('7', 1, '|3|40'), row('7.batch', 1, `${used('1G', 9)}||`)];
  const columns = 'gpu_memory=peak:GB,gpu_load=busy';
  const loaded = await load('TRESUsageInMax|peak|busy', rows, { columns });
  assert.equal(loaded, { format: 'sacct', memory: [3000], loads: [40], missing: 0 });
  const misspelt = { columns: 'gpu_memory=peak,gpu_load=bussy' };
  await refuses(() => load('TRESUsageInMax|peak|busy', rows, misspelt), 'usage', /"bussy"/);
});

test.run();
