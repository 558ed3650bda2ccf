import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { RotatingLogFile } from '../../../live/launch/log-file.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { eventually } from '../protocol/wire/eventually.ts';

const OPEN = join(PROJECT_ROOT, 'dist/live/launch/log.js');

/** What a process that logs an error has on its streams. */
function logged(data: string, env: NodeJS.ProcessEnv) {
  const code = `import { openLog } from ${JSON.stringify(OPEN)};
    openLog(${JSON.stringify(data)}, 'h1', {}).error('too bad');`;
  const words = ['--input-type=module', '-e', code];
  return spawnSync(process.execPath, words, {
    env: { ...process.env, ...env },
    encoding: 'utf8',
    timeout: 60_000,
  });
}

test('logs go to a file by default, and to stdout with NBOS_LOG_TO=stdout', () => {
  const data = mkdtempSync(join(tmpdir(), 'nbos-log-'));
  const [folder, line] = [join(data, 'logs'), /"level":"error".*"part":"h1".*"msg":"too bad"/];
  try {
    const contained = logged(data, { NBOS_LOG_TO: 'stdout' });
    assert.match(contained.stdout, line);
    assert.is(contained.stderr, '');
    assert.not.ok(existsSync(folder));
    const usual = logged(data, { NBOS_LOG_TO: '' });
    assert.is(usual.stdout, '');
    assert.is(usual.stderr, 'h1: too bad\n');
    assert.match(readFileSync(join(folder, 'h1.ndjson'), 'utf8'), line);
  } finally {
    rmSync(data, { recursive: true });
  }
});

const NO_FULL = existsSync('/dev/full') ? '' : 'no /dev/full';

testWithPart(test, NO_FULL, 'a log on a full disk neither ends nor blocks its process', () => {
  const data = mkdtempSync(join(tmpdir(), 'nbos-log-'));
  try {
    mkdirSync(join(data, 'logs'));
    symlinkSync('/dev/full', join(data, 'logs', 'h1.ndjson'));
    assert.is(logged(data, { NBOS_LOG_TO: '' }).status, 0);
  } finally {
    rmSync(data, { recursive: true });
  }
});

test('a large log is set aside again and again while its process runs', async () => {
  const data = mkdtempSync(join(tmpdir(), 'nbos-log-'));
  const path = join(data, 'h1.ndjson');
  try {
    const file = new RotatingLogFile(path, 3);
    for (const line of ['first\n', 'second\n', 'third\n']) {
      file.write(line);
      await eventually(() => readFileSync(path, 'utf8') === line);
    }
    assert.is(readFileSync(`${path}.1`, 'utf8'), 'second\n');
  } finally {
    rmSync(data, { recursive: true });
  }
});

test.run();
