import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { JOB_SESSION_ID } from '../../../../live/protocol/api/job-types.ts';
import { ownCache } from '../../../support/own-cache.ts';
import { testWithPart } from '../../../support/skip.ts';
import { MISSING_PYTHON, TestKernel } from './kernel-kit.ts';

ownCache();

testWithPart(test, MISSING_PYTHON, "a job's kernel gets no time for an orderly exit", async () => {
  const kernel = new TestKernel({ sessionType: JOB_SESSION_ID });
  try {
    await kernel.runtime.start();
    await kernel.run("import atexit, os; atexit.register(os.mkdir, 'exited');");
    await kernel.runtime.stop();
    assert.not(existsSync(join(kernel.folder, 'exited')));
  } finally {
    await kernel.stop();
  }
});

test.run();
