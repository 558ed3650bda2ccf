import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingPython } from '../../system/e2e/parts.ts';
import { runPython } from './python.ts';

testWithPart(
  test,
  missingPython,
  'the parking helper handles Slurm, Arm and an excluded GPU',
  async () => {
    const argv = ['test/live/helper/parking_cases.py', 'live/helper'].map((each) =>
      join(PROJECT_ROOT, each),
    );
    assert.is(
      await runPython(process.env['NBOS_PYTHON'] ?? 'python3', argv),
      'room 700\nx86_64 True\naarch64 False\npairs 12 21 00\npairs 12 21\n',
    );
  },
);

testWithPart(
  test,
  missingPython || (process.platform === 'linux' ? '' : 'it needs Linux'),
  'a shell does not see that its job was stopped for a suspension',
  async () => {
    const argv = ['test/live/helper/stopping_case.py', 'live/helper'].map((each) =>
      join(PROJECT_ROOT, each),
    );
    assert.is(await runPython(process.env['NBOS_PYTHON'] ?? 'python3', argv), 'ended\n');
  },
);

test.run();
