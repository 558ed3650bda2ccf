import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { pythons, runPython } from './python.ts';

const TESTS = join(PROJECT_ROOT, 'test', 'live', 'helper');
const NEEDS = ['pytest', 'hypothesis'];

const found = await pythons();

testWithPart(test, found.length > 0 ? '' : 'no Python with ipykernel', 'a Python is here', () => {
  assert.ok(found.length > 0);
});

for (const { path, ipykernel, packages } of found) {
  const missing = NEEDS.filter((name) => !packages.includes(name)).map((name) => `no ${name}`);
  const title = `pytest of the helper, beside ipykernel ${ipykernel}`;
  testWithPart(test, missing.join(', '), title, async () => {
    const args = ['-m', 'pytest', '-q', '-p', 'no:cacheprovider', TESTS];
    await runPython(path, args).catch((error: { stdout?: string }) => {
      throw new Error(error.stdout || String(error));
    });
  });
}

test.run();
