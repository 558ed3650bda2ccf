// time-limit: 900 s
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';

function runMatrix(
  folder: string,
): Promise<{ hasPassed: boolean; output: string; errors: string }> {
  const options = { cwd: PROJECT_ROOT, maxBuffer: 1 << 26 };
  return new Promise((resolve) => {
    execFile(
      join(folder, 'bin/python'),
      ['test/system/libraries/matrix.py'],
      options,
      (error, out, err) => resolve({ hasPassed: error === null, output: out, errors: err }),
    );
  });
}

for (const part of ['libraries', 'libraries-3.14']) {
  const folder = join(PROJECT_ROOT, '.cache', part);
  testWithPart(
    test,
    existsSync(join(folder, 'complete')) ? '' : `${folder} is not there (.ci/install ${part})`,
    `objects of the part ${part} survive a kernel move unchanged, or pin the kernel with a reason`,
    async () => {
      const { hasPassed, output, errors } = await runMatrix(folder);
      const report = output.replaceAll(/^(equal|pinned): .*\n/gm, '');
      assert.ok(hasPassed, `${errors.slice(-4000)}\n${report}`);
      assert.match(report, / 0 failed\n$/);
      process.stdout.write(report);
    },
  );
}

test.run();
