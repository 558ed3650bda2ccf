import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PackageChangeDetector } from '../../../../live/agent/kernel/package-changes.ts';

const root = mkdtempSync(join(tmpdir(), 'nbos-started-'));
test.after(() => rmSync(root, { recursive: true }));

test("a package outdates a prewarmed process, but the files of a user's first kernel do not", async () => {
  const packages = join(root, 'site-packages');
  const started = new PackageChangeDetector([packages], 0);
  // A file's time is finer than Date.now(), so it may seem to lie in the future.
  const hasChanged = () => started.hasChanged(Number.NEGATIVE_INFINITY);
  mkdirSync(join(packages, '__pycache__'), { recursive: true });
  for (const name of ['_nbos_gpus.py', '_nbos_gpus.pth', '_nbos_stand_in.py'])
    writeFileSync(join(packages, name), '');
  assert.not(await hasChanged());
  mkdirSync(join(packages, 'numpy'));
  assert.ok(await hasChanged());
});

test.run();
