import { execSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { inFolder } from '../../cli/nbos.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';

const PYTHON = join(PROJECT_ROOT, '.cache/lab/bin/python');
const TOOL = join(PROJECT_ROOT, 'live/helper/job/tool.py');
const missing =
  existsSync(PYTHON) && process.getuid?.() === 0 ? '' : 'it needs root and .ci/install lab';
const COMMIT = 'git add .; git -c user.name=T -c user.email=t@example.org commit -qm week';

testWithPart(test, missing, "another account's course is fetched without its configuration", () =>
  inFolder(async (home) => {
    const options = {
      cwd: home,
      env: { PATH: process.env['PATH'], HOME: home },
      encoding: 'utf8',
    } as const;
    const source = join(home, 'shared course');
    const teach = (commands: string) =>
      execSync(
        `set -e; mkdir -p '${source}'; cd '${source}'; chown -R 0 .; ${commands}; chown -R 65534 .`,
        options,
      );
    const pull = (repo: string, folder: string, branch = '') =>
      spawnSync(
        PYTHON,
        ['-I', TOOL, '', 'nbgitpuller', JSON.stringify({ repo, folder, branch })],
        options,
      );
    teach(`git init -qb main; echo 1 >week1; ${COMMIT}; git gc -q`);
    assert.match(spawnSync('git', ['ls-remote', source], options).stderr, 'dubious ownership');
    assert.is(pull(source, 'course').status, 0);
    execSync('echo mine >course/week1', options);
    // Any Git that reads this configuration fails.
    teach(`echo 2 >week2; ${COMMIT}; echo '[broken' >>.git/config`);
    assert.is(pull(`${source}/`, 'course', 'main').status, 0);
    assert.is(execSync('cat course/week1 course/week2', options), 'mine\n2\n');
    assert.match(readFileSync(join(home, 'course/.git/config'), 'utf8'), `url = ${source}\n`);
    assert.is(pull(`file://${encodeURI(source)}`, 'second').status, 0);
    assert.match(pull(source, 'third', 'master').stdout, /^The course has no branch "master"/);
    assert.match(pull(join(home, 'gone'), 'third').stdout, 'Ask your instructor');
    const full = 'mkdir full; mount -t tmpfs -o size=1m none full; cd full; exec "$@"';
    const request = JSON.stringify({ repo: source, folder: 'course', branch: '' });
    const words = ['-m', 'sh', '-c', full, 'sh', PYTHON, '-I', TOOL, '', 'nbgitpuller', request];
    assert.match(spawnSync('unshare', words, options).stdout, /^The disk is too full/);
  }),
);

test.run();
