import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { runPython } from './python.ts';

const PYTHON = join(PROJECT_ROOT, '.cache', 'libraries-3.14', 'bin', 'python');
const missing = existsSync(PYTHON) ? '' : 'Python 3.14 is missing: run .ci/install libraries-3.14';

testWithPart(test, missing, "Python 3.14 notices every change of a library's table", async () => {
  const argv = ['test/live/helper/table_cases.py', 'live/helper'].map((each) =>
    join(PROJECT_ROOT, each),
  );
  assert.is(await runPython(PYTHON, ['-X', 'dev', ...argv]), '6 tried\n');
});

test.run();
