// time-limit: 900 s
import { mkdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { memoryCgroups } from '../../../live/agent/gpu/read-host-ram-limit.ts';
import { pageOutProcessTree } from '../../../live/agent/kernel/process-tree/page-out.ts';
import { residentMb } from '../../../live/agent/kernel/process-tree/resident-memory.ts';
import {
  killProcessTree,
  startProcessTree,
} from '../../../live/agent/kernel/process-tree/start-tree.ts';
import { availableHostMemory } from '../../../live/agent/supervisor/available-memory.ts';
import { MIN_IDLE_BEFORE_EVICTION_MS } from '../../../live/gateway/control/hosts/memory-eviction.ts';
import { skipAloud, testWithPart } from '../../support/skip.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

/** Swap belongs to the whole machine, so this test turns none on. The nightly run gives it a VM. */
const NAME = 'on a host short of RAM, a pinned notebook goes to swap and loses nothing';
const MB = 2 ** 20;
const DATA_MB = 200;
const LIMIT_MS = 300_000;
const PINNED = `import numpy as np
a = np.arange(${DATA_MB * MB} // 8); g = (i for i in range(9)); next(g)`;

/** Runs `body` in a memory cgroup of its own, whose limit `body` sets. */
async function inCgroup(body: (limit: (mb: number) => void) => Promise<void>): Promise<void> {
  const [own] = [...memoryCgroups()].sort((a, b) => a.version - b.version);
  const folder = join(own!.folder, `nbos-swap-${process.pid}`);
  const file = join(folder, own!.version === 1 ? 'memory.limit_in_bytes' : 'memory.max');
  mkdirSync(folder);
  writeFileSync(join(folder, 'cgroup.procs'), String(process.pid));
  try {
    await body((mb) => writeFileSync(file, String(Math.round(mb) * MB)));
  } finally {
    writeFileSync(join(own!.folder, 'cgroup.procs'), String(process.pid));
    rmdirSync(folder);
  }
}

async function pagesOut(limit: (mb: number) => void): Promise<void> {
  const roomyMb = 3_000;
  limit(roomyMb);
  const system = await System.up([...NO_POOL, ...LONG_HOST_TIMEOUT, '--hosts', '1']);
  try {
    const { id, client } = await system.notebook();
    const run = async (code: string) => (await client.run(code, { limitMs: LIMIT_MS })).text;
    await run(PINNED);
    const { pid } = (await system.kernel(id)).replicas[0]!;
    const isIdle = async () => {
      const { idleMs, replicas } = await system.kernel(id);
      return idleMs! > MIN_IDLE_BEFORE_EVICTION_MS && replicas[0]!.pid === pid;
    };
    await system.until('it has idled for a minute', isIdle, LIMIT_MS);
    const beforeMb = residentMb([pid])!;
    assert.ok(beforeMb > DATA_MB, 'nothing is paged out while RAM is plentiful');

    const usedMb = (): number => {
      const { totalMb, availableMb } = availableHostMemory(false)!;
      return totalMb - availableMb;
    };
    const usedBeforeMb = usedMb();
    // This leaves a little less than the reserve.
    limit(usedBeforeMb / 0.93);
    const pagedOut = async () => (await system.kernel(id)).pagedOutMb;
    const pagedMb = await system.until('it is paged out', pagedOut, LIMIT_MS);
    const [afterMb, gainedMb] = [residentMb([pid]) ?? 0, usedBeforeMb - usedMb()];
    console.log(`${beforeMb} MB became ${afterMb} MB, and the host gained ${gainedMb} MB`);
    assert.ok(afterMb < beforeMb - DATA_MB && pagedMb > DATA_MB / 2 && gainedMb > DATA_MB / 2);

    limit(roomyMb);
    assert.is(await run('a[7] = -1; print(next(g), (a != np.arange(len(a))).sum())'), '1 1\n');
    assert.is((await system.kernel(id)).pagedOutMb, undefined);
    await run('del g');
    await system.json(`/nbos/kernels/${id}/sleep`, { method: 'POST', body: '{}' });
    assert.match(await run('print(a[6:9])'), '[ 6 -1  8]', 'a write to a swapped page is saved');
  } finally {
    await system.stop();
  }
}

if ((availableHostMemory(false)?.swapFreeMb ?? 0) > 2 * DATA_MB)
  test(NAME, () => inCgroup(pagesOut));
else skipAloud(test, NAME, 'it needs root and swap, and runs in npm run nightly:parts');

const missingRoot = process.getuid?.() === 0 ? '' : 'paging another process out needs root';

testWithPart(
  test,
  missingRoot,
  'paging out spares a process that works, and gives way',
  async () => {
    const start = (...argv: string[]) =>
      startProcessTree({ argv, env: {}, cwd: '/', log: 2, inherited: [] });
    const trees = [
      await start('/bin/sleep', '900'),
      await start('/bin/sh', '-c', 'while :; do :; done'),
    ];
    const [idle, busy] = trees.map(({ pid }) => pid) as [number, number];
    try {
      assert.type(await pageOutProcessTree(idle, () => true), 'number');
      assert.match(String(await pageOutProcessTree(busy, () => true).catch(String)), 'are at work');
      assert.is(await pageOutProcessTree(busy, () => false), 0);
    } finally {
      await Promise.all(trees.map(killProcessTree));
    }
  },
);

test.run();
