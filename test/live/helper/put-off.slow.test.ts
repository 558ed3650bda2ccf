import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { FIRST_SEED, seedCount } from '../../support/seeds.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { pythons, runPython } from './python.ts';

const CASES = join(PROJECT_ROOT, 'test/live/helper/put_off_cases.py');
const SEEDS = Array.from({ length: seedCount(2) }, (_, at) => FIRST_SEED + at);
const [python] = await pythons();
const missing = python === undefined ? 'no Python with ipykernel' : '';

for (const seed of SEEDS)
  testWithPart(test, missing, `a capture that is put off loses nothing, seed ${seed}`, async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-put-off-'));
    try {
      const counts = JSON.parse(await runPython(python!.path, [CASES, folder, String(seed)]));
      assert.ok(counts.putOff >= 40, `NBOS_SEED=${seed}: ${counts.putOff} captures were put off`);
      assert.ok(counts.readsLargeMemos, "the layout of this Python's pickler is not known");
      // Only where Linux tracks written pages does a save go on from where it stopped.
      const { pauses = 2, spooledArrays = 1 } = counts;
      assert.ok(pauses > 1 && pauses <= 12, `an array took ${pauses} short pauses`);
      assert.ok(spooledArrays > 0 && spooledArrays <= 1, `${spooledArrays} arrays in the spool`);
    } finally {
      rmSync(folder, { recursive: true, force: true });
    }
  });

test.run();
