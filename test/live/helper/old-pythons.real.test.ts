// time-limit: 1200 s
// The helper runs in each user's own environment, whose Python may be much older than our default.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { runProgram } from '../../system/clients/python.ts';
import { runPython } from './python.ts';

const FILES = ['tables', 'handlers', 'tracker', 'state'].map((name) => `live/helper/${name}.`);
const LIMIT_MS = 550_000;

for (const version of ['3.9', '3.11']) {
  const python = join(PROJECT_ROOT, '.cache/old-pythons', version, 'bin/python');
  const missing = existsSync(python) ? '' : `${python} is not there (.ci/install old-pythons)`;
  testWithPart(test, missing, `the helper's short tests pass on Python ${version}`, async () => {
    assert.match(await runPython(python, ['--version']), `Python ${version}.`);
    const words = [join(PROJECT_ROOT, 'dist/test/run.js'), '--jobs', '1', ...FILES];
    const env = { ...process.env, NBOS_PYTHON: python };
    const { status, output } = await runProgram(process.execPath, words, { env }, LIMIT_MS);
    assert.is(status, 0, output);
  });
}

test.run();
