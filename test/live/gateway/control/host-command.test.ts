import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { CommandProvisioner } from '../../../../live/gateway/control/hosts/command-provisioner.ts';
import { testWithPart } from '../../../support/skip.ts';
import { until } from './control-plane-kit.ts';

let folder: string;
test.before.each(() => {
  folder = mkdtempSync(join(tmpdir(), 'nbos-command-'));
});
test.after.each(() => {
  rmSync(folder, { recursive: true, force: true });
});

const ORDER = { type: 'large', secret: 'once' };

function program(lines: string): string {
  const path = join(folder, 'provision');
  writeFileSync(path, `#!/bin/sh\ncd ${folder}\n${lines}\n`, { mode: 0o755 });
  return path;
}

function command(path: string, more: { log?: string[]; runMs?: number } = {}): CommandProvisioner {
  const log = pino({ level: 'info' }, { write: (line: string) => void more.log?.push(line) });
  const outer = {
    PATH: process.env['PATH'],
    HOME: '/root',
    NBOS_TOKEN: 'secret',
    AWS_SECRET_ACCESS_KEY: 'secret',
    NBOS_PROVISION_ZONE: 'a',
  };
  const { runMs = 60_000 } = more;
  return new CommandProvisioner({
    path,
    invitationOf: (secret) => `invited-${secret}`,
    log,
    outer,
    runMs,
  });
}

function said(): string {
  const path = join(folder, 'said');
  return existsSync(path) ? readFileSync(path, 'utf8') : '';
}

async function refused(promise: Promise<unknown>): Promise<string> {
  const error = await promise.then(
    () => undefined,
    (reason: Error & { code?: string }) => reason,
  );
  assert.is(error?.code, 'provision-failed');
  return error!.message;
}

test('CommandProvisioner runs up HOST and down HOST without secrets, and logs the output', async () => {
  const log: string[] = [];
  const own = command(
    program('echo "$@" >> said; env >> said; echo "bringing $2 $NBOS_INVITATION"'),
    { log },
  );
  await own.up('h1', ORDER, AbortSignal.timeout(60_000));
  await until(() => log.some((line) => line.includes('bringing h1')), 'its output is logged');
  assert.not.match(log.join(), 'invited-');
  await own.down('h1', AbortSignal.timeout(60_000));
  const lines = said().split('\n');
  assert.ok(lines.includes('up h1'));
  assert.ok(lines.includes('down h1'));
  assert.ok(lines.includes('NBOS_PROVISION_ZONE=a'));
  assert.ok(lines.includes('NBOS_HOST_TYPE=large'));
  assert.equal(
    lines.filter((line) => line.includes('invited-')),
    ['NBOS_INVITATION=invited-once'],
  );
  assert.not.match(said(), 'secret');
});

test('CommandProvisioner reports the exit code of a failed command', async () => {
  const own = command(program('echo no quota >&2; exit 3'));
  assert.match(
    await refused(own.up('h1', ORDER, AbortSignal.timeout(60_000))),
    'up h1 ended: exit 3',
  );
});

test('CommandProvisioner kills a command that times out, with its child processes', async () => {
  const own = command(program('sleep 60 & echo $! > child; wait'), { runMs: 2_000 });
  assert.match(
    await refused(own.up('h1', ORDER, AbortSignal.timeout(60_000))),
    'timed out and was killed',
  );
  const child = Number(readFileSync(join(folder, 'child'), 'utf8'));
  await until(() => !isRunning(child), 'the child has ended');
});

test('CommandProvisioner kills the child processes of a failed command', async () => {
  const own = command(program('sleep 600 & echo $! > child; exit 1'));
  await refused(own.up('h1', ORDER, AbortSignal.timeout(60_000)));
  const child = Number(readFileSync(join(folder, 'child'), 'utf8'));
  await until(() => !isRunning(child), 'the child has ended');
});

function isRunning(pid: number): boolean {
  try {
    return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));
  } catch {
    return false;
  }
}

test('CommandProvisioner rejects a missing program with file-not-found', () => {
  const path = join(folder, 'absent');
  assert.throws(
    () => command(path),
    (error: Error & { code: string }) =>
      error.code === 'file-not-found' && error.message.includes(path),
  );
});

testWithPart(
  test,
  process.getuid?.() === 0 ? '' : 'this needs root',
  "after the gateway has left root, the program gets its account's home",
  async () => {
    chmodSync(folder, 0o777);
    const own = command(program('echo "$HOME $USER" >said'));
    process.seteuid!('nobody');
    const ran = own.down('h1', AbortSignal.timeout(60_000));
    const { homedir } = userInfo();
    process.seteuid!(0);
    await ran;
    assert.is(said(), `${homedir} nobody\n`);
  },
);

test.run();
