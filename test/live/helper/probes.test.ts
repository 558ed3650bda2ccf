import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../../system/e2e/parts.ts';
import { runPython } from './python.ts';

testWithPart(test, missingKernel, 'the probes pass, and fail once Python is changed', async () => {
  const argv = ['test/live/helper/probe_cases.py', 'live/helper'].map((each) =>
    join(PROJECT_ROOT, each),
  );
  assert.is(await runPython(process.env['NBOS_PYTHON'] ?? 'python3', argv), 'all probes pass\n');
});

test.run();
