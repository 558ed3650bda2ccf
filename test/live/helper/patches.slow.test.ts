import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { FIRST_SEED, seedCount } from '../../support/seeds.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { runPython } from './python.ts';

const CASES = join(PROJECT_ROOT, 'test/live/helper/patch_cases.py');
const SEEDS = Array.from({ length: seedCount(3) }, (_, at) => FIRST_SEED + at);
/** Of 40 random changes; the others make something new, or lose something. */
const MIN_PATCHES = 10;

for (const seed of SEEDS)
  test(`small changes of a large graph travel as patches, seed ${seed}`, async () => {
    const blobs = mkdtempSync(join(tmpdir(), 'nbos-state-'));
    try {
      const argv = [CASES, join(PROJECT_ROOT, 'live/helper'), blobs, String(seed)];
      const patches = Number(await runPython(process.env['NBOS_PYTHON'] ?? 'python3', argv));
      assert.ok(patches >= MIN_PATCHES, `NBOS_SEED=${seed}: ${patches} patches`);
    } finally {
      rmSync(blobs, { recursive: true, force: true });
    }
  });

test('a cell frees the texts of a list at once if memory is short', async () => {
  const blobs = mkdtempSync(join(tmpdir(), 'nbos-state-'));
  try {
    const argv = [join(PROJECT_ROOT, 'test/live/helper/held_text_cases.py'), blobs];
    const held = await runPython(process.env['NBOS_PYTHON'] ?? 'python3', argv);
    assert.equal(JSON.parse(held), { ample: true, short: false });
  } finally {
    rmSync(blobs, { recursive: true, force: true });
  }
});

test.run();
