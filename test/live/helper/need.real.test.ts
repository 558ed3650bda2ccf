import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { runPython } from './python.ts';

/** The nightly run's Python also has seaborn. */
const NIGHTLY = join(PROJECT_ROOT, '.cache/all-libraries');
const FOLDER = existsSync(NIGHTLY) ? NIGHTLY : join(PROJECT_ROOT, '.cache/libraries');
const missing = existsSync(join(FOLDER, 'complete'))
  ? ''
  : `${FOLDER} is not there (.ci/install libraries)`;

testWithPart(test, missing, 'listed libraries need no GPU, and all other code does', async () => {
  const cases = join(PROJECT_ROOT, 'test/live/helper/need_cases.py');
  assert.is(await runPython(join(FOLDER, 'bin/python'), [cases], 280_000), '');
});

test.run();
