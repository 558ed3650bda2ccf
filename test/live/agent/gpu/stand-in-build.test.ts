// Each GPU host compiles the stand-in for libcuda with the compiler of its own distribution.
import { spawnSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../../support/skip.ts';
import { scratchFolder } from '../../../traces/scratch.ts';

const BUILD = join(PROJECT_ROOT, 'live/helper/stand-in/build');
const COMPILERS = [
  { name: 'GCC 16, as C23', program: 'gcc', version: 16, flags: '-std=gnu23' },
  { name: "Debian's GCC 12", program: 'gcc-12', version: 12, flags: '' },
  // GCC 12 accepts some of C23 in every mode, unless it is told to warn.
  {
    name: 'the C11 of older compilers',
    program: 'gcc-12',
    version: 12,
    flags: '-std=gnu11 -Wc11-c2x-compat',
  },
];

for (const { name, program, version, flags } of COMPILERS) {
  const found = spawnSync(program, ['-dumpversion'], { encoding: 'utf8' }).stdout ?? '';
  const missing = Number.parseInt(found, 10) >= version ? '' : `${program} is not GCC ${version}`;
  testWithPart(test, missing, `the stand-in builds without warnings with ${name}`, () => {
    const cwd = scratchFolder();
    const wrapper = `#!/bin/sh\nexec ${program} ${flags} -Wall -Wextra -Werror "$@"\n`;
    writeFileSync(join(cwd, 'cc'), wrapper, { mode: 0o755 });
    const env = { ...process.env, PATH: `${cwd}:${process.env['PATH']}` };
    const { status, stderr } = spawnSync('sh', [BUILD, 'built.so'], { cwd, env, encoding: 'utf8' });
    assert.is(stderr, '');
    assert.is(status, 0);
    assert.ok(existsSync(join(cwd, 'built.so')));
  });
}

test.run();
