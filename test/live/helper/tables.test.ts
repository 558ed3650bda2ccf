import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingPython } from '../../system/e2e/parts.ts';
import { runPython } from './python.ts';

testWithPart(
  test,
  missingPython,
  "every way to change a library's table is noticed, once",
  async () => {
    const argv = ['test/live/helper/table_cases.py', 'live/helper'].map((each) =>
      join(PROJECT_ROOT, each),
    );
    const python = process.env['NBOS_PYTHON'] ?? 'python3';
    for (const mode of ['', 'unknown-layout'])
      assert.is(await runPython(python, [...argv, mode]), '6 tried\n');
  },
);

test.run();
