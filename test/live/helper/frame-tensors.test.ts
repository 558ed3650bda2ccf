import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingPython } from '../../system/e2e/parts.ts';
import { runPython } from './python.ts';

testWithPart(
  test,
  missingPython,
  'a traceback gives up its GPU arrays and nothing else',
  async () => {
    const argv = ['test/live/helper/frame_tensor_cases.py', 'live/helper'].map((each) =>
      join(PROJECT_ROOT, each),
    );
    assert.is(await runPython(process.env['NBOS_PYTHON'] ?? 'python3', argv), 'right\n');
  },
);

test.run();
