import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { CHART } from './chart.ts';

const START = join(CHART, 'engine', 'start');

const unified = /^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/mounts', 'utf8'))?.[1];
const noV2 = process.getuid?.() === 0 && unified !== undefined ? '' : 'it needs root and cgroup v2';

testWithPart(test, noV2, 'on cgroup v2 the engine puts kernels below its own container', () => {
  const name = `/nbos-test-${randomBytes(4).toString('hex')}`;
  const [own, folder] = [join(unified!, name), mkdtempSync(join(tmpdir(), 'nbos-engine-'))];
  mkdirSync(own);
  try {
    writeFileSync(join(folder, 'dockerd'), '#!/bin/sh\necho "$@"; grep ^0:: /proc/self/cgroup', {
      mode: 0o755,
    });
    const env = { PATH: `${folder}:${process.env['PATH']}`, NBOS_CGROUPS: unified };
    const script = 'echo $$ > "$0"/cgroup.procs && exec sh "$1" --debug';
    const said = execFileSync('sh', ['-c', script, own, START], { env, encoding: 'utf8' });
    assert.match(said, `--cgroup-parent=${name}/kernels --debug\n0::${name}/engine\n`);
  } finally {
    rmSync(folder, { recursive: true });
    for (const each of [join(own, 'engine'), own]) rmdirSync(each);
  }
});

test.run();
