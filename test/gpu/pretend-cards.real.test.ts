// time-limit: 900 s
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../skip.ts';
import { missingMachine, onPretendMachine } from './pretend-machine.ts';

testWithPart(
  test,
  missingMachine,
  'the tests of real cards pass on the pretend driver',
  async () => {
    const { status, output } = await onPretendMachine([
      join(PROJECT_ROOT, 'dist/test/run.js'),
      '--gpu',
    ]);
    assert.is(status, 0, output);
    assert.not.match(output, 'skipped');
  },
);

test.run();
