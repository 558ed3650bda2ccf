import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';

const MODULE = new URL('../../../util/files/lock-threads.js', import.meta.url);
/** Prints what each attempt gives, in the order in which they end. */
const SCRIPT = `
import { fstatSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { tryLockInThread } from '${MODULE}';
const [share, local] = process.argv.slice(1);
const attempt = (path) => {
  const fd = openSync(path, 'w');
  return tryLockInThread(fstatSync(fd).dev, fd, true);
};
const say = async (name, path) => console.log(name, await attempt(path));
writeFileSync(process.env.HANGS, '');
const hanging = Promise.all([1, 2, 3, 4, 5].map((at) => say('share', share + '/' + at)));
await say('local', local + '/a');
await say('local', local + '/a');
await hanging;
rmSync(process.env.HANGS);
while ((await attempt(share + '/b')) !== 'locked') await sleep(10);
await say('share', share + '/b');`;

const missing = process.platform === 'linux' ? '' : 'needs Linux';

testWithPart(test, missing, 'a hanging lock holds up nothing but its own file system', () => {
  const [share, local] = ['/dev/shm', tmpdir()].map((top) => mkdtempSync(join(top, 'nbos-lock-')));
  try {
    const library = join(local!, 'hanging-locks.so');
    const source = join(PROJECT_ROOT, 'test/util/files/hanging-locks.c');
    execFileSync('cc', ['-std=c23', '-Wall', '-Werror', '-shared', '-fPIC', '-o', library, source]);
    const env = { LD_PRELOAD: library, HANGS: join(local!, 'hangs') };
    const words = ['--input-type=module', '-e', SCRIPT, share!, local!];
    assert.equal(execFileSync(process.execPath, words, { env }).toString().trim().split('\n'), [
      'local locked',
      'local taken',
      ...Array(5).fill('share unavailable'),
      'share taken',
    ]);
  } finally {
    for (const folder of [share!, local!]) rmSync(folder, { recursive: true });
  }
});

test.run();
