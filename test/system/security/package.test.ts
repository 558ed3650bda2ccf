import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { packedCheckout, SECRET } from './checkout.ts';

test('keys that lie in a checkout do not get into its package', () => {
  const folder = packedCheckout();
  try {
    const run = (command: string): string =>
      execFileSync('sh', ['-c', command], { cwd: folder, encoding: 'utf8', maxBuffer: 2 ** 26 });
    const names = run('tar -tzf notebookos-*.tgz');
    assert.match(names, /^package\/live\/swarm\/Dockerfile$/m);
    assert.match(names, /^package\/live\/helper\/nbos_helper\/install\.py$/m);
    assert.not.match(run('tar -xzOf notebookos-*.tgz'), new RegExp(SECRET));
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test.run();
