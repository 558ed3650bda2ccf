import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { buildTrace } from '../../experiments/matrix/trace-source.ts';
import { dataFile, scratchFolder } from '../traces/scratch.ts';

test('runs that cycle through five seeds synthesize each workload once', async () => {
  const spec = { synthesize: { profile: 'adobe-15s', sessions: 5, hours: 6 } } as const;
  const first = await buildTrace(spec, 1, true);
  for (const seed of [2, 3, 4, 5]) assert.is.not(await buildTrace(spec, seed, true), first);
  assert.ok((await buildTrace(spec, 1, true)) === first);
});

test('a trace file that has changed is read again', async () => {
  const path = join(scratchFolder(), 'jobs.csv');
  copyFileSync(dataFile('tiresias-small.csv'), path);
  assert.ok((await buildTrace({ path }, 1, false)).cells.count > 1);
  const [header, row] = readFileSync(path, 'utf8').split('\n');
  writeFileSync(path, `${header}\n${row}\n`);
  assert.is((await buildTrace({ path }, 1, false)).cells.count, 1);
});

test.run();
