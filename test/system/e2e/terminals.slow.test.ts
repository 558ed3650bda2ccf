import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { JobStatus } from '../../../live/protocol/api/job-types.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { isAlive, LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';
import { TerminalClient } from './terminal-client.ts';

const home = mkdtempSync(join(tmpdir(), 'nbos-terminals-'));
let system: System;
const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missingKernel, name, body);
const statusOf = ({ job }: TerminalClient) => system.json<JobStatus>(`/nbos/jobs/${job}`);
const pidIn = (text: string): number => Number(/pid=(\d+)/.exec(text)![1]);
const DAEMON = '(setsid sleep 600 & echo pid=$!)';
const NOHUP =
  'nohup sleep 600 >/dev/null & echo pid=$!; until grep -q sleep /proc/$!/comm; do :; done';

test.before(async () => {
  if (missingKernel) return;
  for (const name of ['bin', 'work']) mkdirSync(join(home, name));
  writeFileSync(join(home, 'bin/mytool'), '#!/bin/sh\necho tool-ran', { mode: 0o755 });
  writeFileSync(join(home, '.profile'), 'PATH=$HOME/bin:$PATH');
  system = System.on(join(home, 'data'));
  const words = ['up', '--port', '0', '--hosts', '1', '--workspace', join(home, 'work')];
  await system.start([...words, ...NO_POOL, ...LONG_HOST_TIMEOUT], ['env', `HOME=${home}`]);
});

test.after(async () => {
  await system?.stop();
  rmSync(home, { recursive: true, force: true });
});

check("a terminal is a login shell with the notebooks' Python, and leaves no log", async () => {
  const terminal = await TerminalClient.open(system);
  await terminal.run('mytool; shopt login_shell; echo "venv=[$VIRTUAL_ENV]"; command -v python');
  for (const shown of [
    'no GPU here',
    'tool-ran',
    /login_shell\s+on/,
    'venv=[]',
    /\/packages\/.*python/,
  ])
    assert.match(terminal.text, shown);
  terminal.type('exit');
  const isGone = async () => (await system.fetch(`/nbos/jobs/${terminal.job}`)).status === 404;
  await system.until('the output is deleted', isGone);
});

for (const how of ['exit', 'shutdown'])
  check(
    `daemons and nohup outlive the ${how} of a terminal, until they are cancelled`,
    async () => {
      const terminal = await TerminalClient.open(system);
      const pids = [pidIn(await terminal.run(DAEMON)), pidIn(await terminal.run(NOHUP))];
      if (how === 'exit') terminal.type('exit');
      else await system.fetch(`/api/terminals/${terminal.name}`, { method: 'DELETE' });
      await system.until('the page is told', async () => terminal.isDisconnected);
      assert.equal(await system.json('/api/terminals'), []);
      await system.until('they are listed', async () =>
        (await system.nbos(['jobs'])).stdout.includes('(closed terminal) sleep'),
      );
      assert.ok(pids.every(isAlive));
      await system.json(`/nbos/jobs/${terminal.job}/cancel`, { method: 'POST' });
      await system.until('they end', async () => !pids.some(isAlive));
    },
  );

check('a closed terminal ends with its last program', async () => {
  const terminal = await TerminalClient.open(system);
  const pid = pidIn(await terminal.run(DAEMON));
  terminal.type('exit');
  await system.until('the page is told', async () => terminal.isDisconnected);
  process.kill(pid);
  await system.until('the job ends', async () => (await statusOf(terminal)).state === 'succeeded');
});

check('a terminal with a GPU says that exit ends its programs, and it does', async () => {
  const terminal = await TerminalClient.open(system, 1);
  const pid = pidIn(await terminal.run(DAEMON));
  assert.match(terminal.text, 'also tmux and nohup');
  terminal.type('exit');
  await system.until('the daemon ends', async () => !isAlive(pid));
});

check('a drain tells a prompt from a command, also from one that replaced the shell', async () => {
  const busy = await TerminalClient.open(system);
  const pid = pidIn(await busy.run('echo pid=$$'));
  busy.type('exec sleep 600');
  const idle = await TerminalClient.open(system);
  await idle.run('true');
  idle.type('bash');
  await system.nbos(['hosts', 'drain', 'h1']);
  await system.until('the idle terminal closes', async () => idle.isDisconnected);
  assert.ok(isAlive(pid));
  process.kill(pid);
  assert.is((await system.nbos(['hosts', 'drain', 'h1', '--wait', '60s'])).status, 0);
});

test.run();
