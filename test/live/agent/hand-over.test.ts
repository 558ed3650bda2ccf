import * as assert from 'uvu/assert';
import { waitUntilDrained } from '../../../live/agent/drain-wait.ts';
import type { KernelReport } from '../../../live/protocol/wire/messages.ts';
import { virtualSuite } from '../../support/virtual-time.ts';

const test = virtualSuite('handing over');
const LONG_MS = 60_000;
const QUIET_MS = 300;
const resting = (): boolean => false;

function host(size: number, running: number) {
  const cell = { attempt: 1, executor: 1 };
  const report = (open: object[]) => ({ member: 1, open }) as unknown as KernelReport;
  const host = {
    size,
    running,
    mustSaveNow: false,
    reports: () => (host.running > 0 ? [report([cell])] : [report([{ ...cell, executor: 2 }])]),
  };
  return host;
}

async function took(work: Promise<void>): Promise<number> {
  const from = performance.now();
  await work;
  return performance.now() - from;
}

test('waitUntilDrained returns at once for a host without kernels', async () => {
  assert.ok((await took(waitUntilDrained(host(0, 0), LONG_MS, LONG_MS, resting))) < QUIET_MS);
});

test('waitUntilDrained waits for a running cell and for kernels that are moving away', async () => {
  const busy = host(2, 1);
  const left = took(waitUntilDrained(busy, LONG_MS, QUIET_MS, resting));
  setTimeout(() => (busy.running = 0), 4 * QUIET_MS);
  setTimeout(() => (busy.size = 0), 4 * QUIET_MS + 50);
  assert.ok((await left) >= 4 * QUIET_MS);
});

test('waitUntilDrained waits for a kernel that loads slowly on its next host', async () => {
  const moving = host(1, 0);
  const left = took(waitUntilDrained(moving, LONG_MS, QUIET_MS, () => moving.size > 0));
  setTimeout(() => (moving.size = 0), 4 * QUIET_MS);
  assert.ok((await left) >= 4 * QUIET_MS);
});

test('waitUntilDrained gives up on kernels that cannot move and on a cell that never ends', async () => {
  assert.ok((await took(waitUntilDrained(host(2, 0), LONG_MS, QUIET_MS, resting))) >= QUIET_MS);
  assert.ok(
    (await took(waitUntilDrained(host(2, 1), 3 * QUIET_MS, QUIET_MS, resting))) >= 3 * QUIET_MS,
  );
});

test('waitUntilDrained stops waiting for a cell whose standbys are stopping', async () => {
  const busy = host(1, 1);
  setTimeout(() => (busy.mustSaveNow = true), 4 * QUIET_MS);
  const ms = await took(waitUntilDrained(busy, LONG_MS, QUIET_MS, resting));
  assert.ok(ms >= 4 * QUIET_MS && ms < 6 * QUIET_MS);
});

test.run();
