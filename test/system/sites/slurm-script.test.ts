import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../../support/skip.ts';

/** The script's error message, when `functions` of the shell replace commands. */
function failureOf(functions: string, ...words: string[]): string {
  const script = join(PROJECT_ROOT, 'live/slurm/nbos-slurm');
  const { status, stderr } = spawnSync('bash', ['-c', `${functions}; . "$0"`, script, ...words], {
    encoding: 'utf8',
    env: {
      PATH: process.env['PATH'],
      NBOS_SLURM_DATA: '/nonexistent',
      NBOS_SLURM_LISTEN: '127.0.0.1:0',
      NBOS_PROVISION_SLURM: 'data=/nonexistent id=1 options=()',
    },
  });
  assert.is(status, 1, stderr);
  return stderr;
}

test('root is refused, and a refused request for GPUs names the variable', () => {
  const startAs = (uid: number): string =>
    failureOf(`id() { echo ${uid}; }; sbatch() { false; }`, 'start');
  assert.match(startAs(0), 'cannot run as root');
  assert.match(startAs(1000), 'NBOS_SLURM_GPUS=0');
});

test('a job that ends without output gets a reason', () => {
  const slurm = `sleep() { :; }; scancel() { :; }; sbatch() { cat >/dev/null; echo 3; }
    squeue() { [[ $* != *'-t all'* ]] || echo FAILED; }`;
  assert.match(failureOf(slurm, 'up', 'h1'), /job 3 .* no output \(FAILED\).*jobs\/h1\.log/);
});

test('the gateway does not advertise a loopback address', () => {
  const startWith = (named: string, all: string): string =>
    failureOf(
      `unset NBOS_SLURM_LISTEN; id() { echo 1000; }; sbatch() { echo "at $address" >&2; false; }
      hostname() { if [[ $1 == -i ]]; then echo ${named}; else echo ${all}; fi; }`,
      'start',
    );
  assert.match(startWith('127.0.1.1', 'fd00::1 192.0.2.7 192.0.2.8'), 'at 192.0.2.7:');
  assert.match(startWith('192.0.2.8 127.0.1.1', '192.0.2.7'), 'at 192.0.2.8:');
  assert.match(startWith('127.0.1.1', ''), /set NBOS_SLURM_LISTEN=ADDRESS:PORT\n$/);
});

test.run();
