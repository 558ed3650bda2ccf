// time-limit: 900 s
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';

const FOLDER = join(PROJECT_ROOT, '.cache/libraries');
const missing = existsSync(join(FOLDER, 'complete'))
  ? ''
  : `${FOLDER} is not there (.ci/install libraries)`;

function runMatrix(): Promise<{ hasPassed: boolean; output: string; errors: string }> {
  const options = { cwd: PROJECT_ROOT, maxBuffer: 1 << 26 };
  return new Promise((resolve) => {
    execFile(
      join(FOLDER, 'bin/python'),
      ['test/system/libraries/matrix.py'],
      options,
      (error, out, err) => resolve({ hasPassed: error === null, output: out, errors: err }),
    );
  });
}

testWithPart(
  test,
  missing,
  'library objects survive a kernel move unchanged, or pin the kernel with a reason',
  async () => {
    const { hasPassed, output, errors } = await runMatrix();
    const report = output.replaceAll(/^(equal|pinned): .*\n/gm, '');
    assert.ok(hasPassed, `${errors.slice(-4000)}\n${report}`);
    assert.match(report, / 0 failed\n$/);
    process.stdout.write(report);
  },
);

test.run();
