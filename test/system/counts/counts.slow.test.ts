import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { assertCountsHold } from '../../support/counts.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { sources } from '../repository/source-files.ts';

const MEASURE = join(PROJECT_ROOT, 'dist/test/system/counts/measure.js');

test('cells and idle notebooks cause no more work than was committed', () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-counts-'));
  try {
    const env = { ...process.env, XDG_STATE_HOME: folder, XDG_RUNTIME_DIR: folder };
    const printed = execFileSync(process.execPath, [MEASURE, folder], { env, timeout: 280_000 });
    const counts: Record<string, number> = JSON.parse(printed.toString());
    // A counter that has lost its hook would pass as an improvement.
    assert.equal(
      Object.keys(counts).filter((name) => counts[name] === 0),
      ['syncs per idle second'],
    );
    assertCountsHold('live', counts);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test("no code uses Node's native sampling timer, whose wake-ups cannot be counted", () => {
  const sampling = /monitorEventLoopDelay\(|collectDefaultMetrics\(/;
  const found = sources().filter(
    ({ path, text }) => /^(live|cli)\//.test(path) && sampling.test(text),
  );
  assert.equal(
    found.map(({ path }) => path),
    [],
  );
});

test.run();
