import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { buildTrace, traceIdentity } from '../../experiments/matrix/trace-source.ts';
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
  const identity = await traceIdentity({ path });
  const [header, row] = readFileSync(path, 'utf8').split('\n');
  writeFileSync(path, `${header}\n${row}\n`);
  assert.is((await buildTrace({ path }, 1, false)).cells.count, 1);
  assert.is.not(await traceIdentity({ path }), identity);
});

test('each part of a split session stays open for endPadMin after its last cell', async () => {
  const synthesize = { profile: 'adobe-15s', sessions: 20, hours: 48 } as const;
  const endsWith = async (endPadMin: number) =>
    (await buildTrace({ synthesize, splitGapHours: 2, endPadMin }, 1, false)).sessions;
  const [plain, padded] = [await endsWith(0), await endsWith(30)];
  assert.ok(plain.ids.some((id) => id.endsWith('.2')));
  assert.equal([...new Set(padded.endMs.map((ms, at) => ms - plain.endMs[at]!))], [30 * 60_000]);
});

test.run();
