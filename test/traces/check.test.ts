import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadTrace } from '../../traces/formats/load.ts';
import { checkTrace } from '../../traces/inspect/check.ts';
import { NATIVE_CELL_COLUMNS, NATIVE_SESSION_COLUMNS } from '../../traces/native/header.ts';
import { testOnTrace } from '../support/skip.ts';
import { dataFile, put, refuses, scratchFolder } from './scratch.ts';

const folder = scratchFolder();

async function found(path: string): Promise<Record<string, number>> {
  const { findings } = await checkTrace(path);
  const faults = findings.filter(({ severity }) => severity !== 'note');
  return Object.fromEntries(faults.map(({ code, count }) => [code, count]));
}

test('overlaps, repeats, idle sessions and empty cells are counted, with the first place', async () => {
  const path = join(folder, 'odd');
  put(join(path, 'trace.json'), '{"format":"nbos-trace","version":1}');
  put(
    join(path, 'sessions.csv'),
    `${NATIVE_SESSION_COLUMNS.join(',')}\na,0,900,,,,,,\nb,0,900,,,,,,\n`,
  );
  const cells = ['a,0,10,100', 'a,1,50,100', 'a,2,60,0', 'a,3,400,5', 'a,4,400,5'];
  put(
    join(path, 'cells.csv'),
    `${NATIVE_CELL_COLUMNS.join(',')}\n${cells.map((cell) => `${cell},,,1,,,,,\n`).join('')}`,
  );
  const { usable, findings } = await checkTrace(path);
  assert.ok(usable);
  assert.equal(
    findings.map(({ code, count, first }) => [code, count, first]),
    [
      ['no-checksums', 1, path],
      ['overlap', 3, 'cell 1 of session "a"'],
      ['zero-duration', 1, 'cell 2 of session "a"'],
      ['repeated-cell', 1, 'cell 4 of session "a"'],
      ['session-without-cells', 1, '"b"'],
    ],
  );
});

test('checkTrace finds nothing in a clean trace, and one error for a missing file', async () => {
  assert.equal(await found(dataFile('tiresias-small.csv')), {});
  const { usable, findings, trace } = await checkTrace(join(folder, 'absent'));
  assert.equal([usable, findings.length, trace], [false, 1, undefined]);
  assert.equal([findings[0]!.severity, findings[0]!.code], ['error', 'file-not-found']);
});

test('every sort of bad row is listed with its count and first place, or left out', async () => {
  const rows = [
    '1,1,0,30',
    '2,1,9,',
    '3,1,20,NaN',
    '3,1,30,',
    '1,1,40,5',
    '5,-1,50,5',
    '6,2',
    '7,2,60,8',
  ];
  const path = put(
    join(folder, 'faults.csv'),
    `job_id,num_gpu,submit_time,duration\n${rows.join('\n')}\n`,
  );
  const { usable, findings, trace } = await checkTrace(path);
  assert.not.ok(usable);
  const errors = findings.filter(({ severity }) => severity === 'error');
  assert.equal(
    errors.map(({ code, count, first }) => [code, count, first.slice(path.length + 1)]),
    [
      ['trace-bad-value', 2, '3:duration'],
      ['trace-bad-value', 1, '4:duration'],
      ['trace-duplicate', 1, '6:job_id'],
      ['trace-bad-value', 1, '7:num_gpu'],
      ['trace-bad-value', 1, '8:submit_time'],
    ],
  );
  assert.is(trace!.cells.count, 2);
  const dropped = await loadTrace(path, { badRows: 'drop' });
  assert.is(dropped.trace.hash, trace!.hash);
  const left = dropped.notes.filter(({ code }) => code === 'bad-rows-dropped');
  assert.equal([left.length, left.reduce((sum, { count }) => sum + count, 0)], [5, 6]);
  const none = put(join(folder, 'none.csv'), 'job_id,num_gpu,submit_time,duration\n1,1,0,\n');
  await refuses(
    () => loadTrace(none, { badRows: 'drop' }),
    'trace-empty',
    /no row can be read; .*none\.csv:2:duration: found nothing/,
  );
});

test('bad elements of JSON lists are counted and left out whole', async () => {
  const session = (id: string, tick: string) =>
    `{"id":"${id}","start_tick":0,"stop_tick":9,"trainings":[{"start_tick":1,"duration_in_ticks":1,"gpu_utilizations":[]},{"start_tick":${tick},"duration_in_ticks":1,"gpu_utilizations":[]}]}`;
  const sessions = [
    session('a', '2'),
    session('b', '"x"'),
    session('c', 'null'),
    session('a', '3'),
  ];
  const path = put(join(folder, 'faults.json'), `{"sessions":[${sessions.join(',')}]}`);
  const { findings, trace } = await checkTrace(path);
  assert.equal(
    findings
      .filter(({ severity }) => severity === 'error')
      .map(({ code, count, first }) => [code, count, first.slice(path.length + 2)]),
    [
      ['trace-bad-value', 2, 'sessions[1].trainings[1].start_tick'],
      ['trace-duplicate', 1, 'sessions[3]'],
    ],
  );
  assert.equal([trace!.sessions.count, trace!.cells.count], [1, 2]);
});

test('checkTrace flags submissions at fixed intervals as cron-like', async () => {
  const rows = Array.from({ length: 300 }, (_, i) => `${i},1,${i * 600},5`);
  const path = put(
    join(folder, 'timer.csv'),
    `job_id,num_gpu,submit_time,duration\n${rows.join('\n')}`,
  );
  const { findings } = await checkTrace(path, { timeUnit: 'seconds' });
  assert.ok(findings.some(({ code, message }) => code === 'cron-like' && /600 s/.test(message)));
});

testOnTrace(
  test,
  'philly.csv.gz',
  'checkTrace flags virtual cluster 11cb48 of the Philly trace as cron-like',
  async (path) => {
    const { findings } = await checkTrace(path);
    const cron = findings.find(({ code }) => code === 'cron-like');
    assert.match(cron!.message, /11cb48/);
  },
);

test.run();
