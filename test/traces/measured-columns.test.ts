import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadTrace } from '../../traces/formats/load.ts';
import { put, scratchFolder } from './scratch.ts';

const folder = scratchFolder();
const ROWS = 'who,at,run,peak,busy\na,0,9,2,0.5\nb,10,9,,\na,20,9,7.5,0.25\na,30,9,3,1\n';
const table = put(join(folder, 'jobs.csv'), ROWS);
const TIMES = 'user=who,submit=at:s,duration=run:s';

test("--columns reads each job's load, and a session's highest GPU memory", async () => {
  const columns = `${TIMES},gpu_memory=peak:GB,gpu_load=busy:share`;
  for (const [sessions, mb, percents] of [
    ['jobs', [2000, -1, 7500, 3000], [50, 255, 25, 100]],
    ['users', [7500, -1], [50, 25, 100, 255]],
  ] as const) {
    const { trace } = await loadTrace(table, { columns, sessions });
    assert.equal([trace.sessions.gpuMemoryMb, [...trace.cells.utilizationPct]], [mb, percents]);
  }
});

test('a doubtful unit gets a note, and a load above 100 % is refused', async () => {
  const { notes } = await loadTrace(table, { columns: `${TIMES},gpu_memory=peak,gpu_load=busy` });
  for (const unit of [':share', ':GB']) assert.match(JSON.stringify(notes), `may need ${unit}`);
  const refusal = await loadTrace(table, { columns: `${TIMES},gpu_load=peak:share` }).catch(String);
  assert.match(String(refusal), /from 0 to 1\b/);
});

test('the native format needs only ids, times and GPUs', async () => {
  const native = join(folder, 'native');
  mkdirSync(native);
  put(join(native, 'trace.json'), '{"format": "nbos-trace", "version": 2}');
  put(join(native, 'sessions.csv'), 'session_id,start_ms,end_ms,gpu_memory_mb\ns,0,99,700\n');
  put(join(native, 'cells.csv'), 'session_id,cell_index,submit_ms,duration_ms,gpus\ns,0,1,5,2\n');
  const { sessions, shapes } = (await loadTrace(native, {})).trace;
  assert.equal([sessions.gpuMemoryMb, shapes[sessions.shape[0]!]!.gpuMillis], [[700], 2000]);
  put(join(native, 'cells.csv'), 'session_id,cell_index,submit_ms,duration_ms\ns,0,1,5\n');
  assert.match(String(await loadTrace(native, {}).catch(String)), /cells.csv.*gpus/);
});

test("values may have nvidia-smi's units, and blank ones are counted in a note", async () => {
  const values = ['20000 MiB, 51 %', '1.5GB,"7,00%"', '2Gi,', '[N/A], [Not Supported]'];
  const rows = values.map((each, at) => `a,${at},9, ${each}\n`).join('');
  const file = put(
    join(folder, 'smi.csv'),
    `who,at,run, memory.used [MiB], utilization.gpu [%]\n${rows}`,
  );
  const columns = `${TIMES},gpu_memory=memory.used [MiB],gpu_load=utilization.gpu [%]`;
  const { trace, notes } = await loadTrace(file, { columns, sessions: 'jobs' });
  assert.equal(trace.sessions.gpuMemoryMb, [20_972, 1500, 2147, -1]);
  assert.equal([...trace.cells.utilizationPct], [51, 7, 255, 255]);
  const countOf = (name: string) => notes.find(({ code }) => code === name)?.count;
  assert.equal(['gpu-load-missing', 'gpu-memory-missing'].map(countOf), [2, 1]);
});

test.run();
