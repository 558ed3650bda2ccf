import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { availableHostMemory } from '../../../live/agent/supervisor/available-memory.ts';
import { SpareMemoryBudget } from '../../../live/agent/supervisor/spare-ram-budget.ts';
import { spareMb } from '../../../live/protocol/wire/host-ram-reserve.ts';
import { put, scratchFolder } from '../../traces/scratch.ts';

const MB = 2 ** 20;
const LAYOUTS = [
  ['4:memory:', 'memory', 'memory.limit_in_bytes', 'memory.usage_in_bytes', 'total_inactive_file'],
  ['0::', '', 'memory.max', 'memory.current', 'inactive_file'],
  ['0::', '', 'memory.high', 'memory.current', 'active_file'],
] as const;

for (const [line, mount, limit, usage, cache] of LAYOUTS)
  test(`availableHostMemory is bounded by the machine and by ${limit} of a parent cgroup`, () => {
    const root = scratchFolder();
    const files = { proc: join(root, 'proc'), cgroups: join(root, 'cgroups') };
    assert.is(availableHostMemory(false, files), undefined);
    const machineHas = (mb: number) =>
      put(join(files.proc, 'meminfo'), `MemTotal:  8192000 kB\nMemAvailable: ${mb * 1024} kB\n`);
    const service = join(files.cgroups, mount, 'service');
    put(join(files.proc, 'self/cgroup'), `${line}/service/agent\n`);
    put(join(service, 'agent', limit), 'max\n');
    put(join(service, limit), `${2_000 * MB}\n`);
    put(join(service, usage), `${1_900 * MB}\n`);
    put(join(service, 'memory.stat'), `shmem ${50 * MB}\n${cache} ${400 * MB}\n`);

    machineHas(3_000);
    const { pool, ...ofService } = availableHostMemory(false, files)!;
    assert.equal(ofService, { totalMb: 2_000, availableMb: 500 });
    assert.is(
      availableHostMemory(true, files)!.availableMb,
      3_000,
      'containers are outside the service',
    );
    machineHas(300);
    const ofMachine = availableHostMemory(false, files)!;
    assert.equal([ofMachine.totalMb, ofMachine.availableMb], [8_000, 300]);
    assert.is.not(ofMachine.pool, pool);
  });

test("ZFS's cache counts as available, down to its least size", () => {
  const files = { proc: scratchFolder(), cgroups: '' };
  put(join(files.proc, 'meminfo'), 'MemTotal: 262144000 kB\nMemAvailable: 20480000 kB\n');
  assert.is(spareMb(availableHostMemory(false, files)!), 20_000 - 8_192, 'the reserve is bounded');
  const stats = `name type data\nc_min  4  ${8_000 * MB}\nl2_size  4  1\nsize  4  ${208_000 * MB}\n`;
  put(join(files.proc, 'spl/kstat/zfs/arcstats'), stats);
  assert.is(availableHostMemory(false, files)!.availableMb, 220_000);
});

test('swap is offered within the limits of cgroups, to plain processes of an agent that is root', () => {
  const files = { proc: scratchFolder(), cgroups: scratchFolder() };
  const swapOf = (hasContainers = false) => {
    const { swapFreeMb, whyNoSwap } = availableHostMemory(hasContainers, files)!;
    return swapFreeMb ?? whyNoSwap;
  };
  const meminfo = 'MemTotal: 8192000 kB\nMemAvailable: 1024000 kB\n';
  put(join(files.proc, 'meminfo'), `${meminfo}SwapTotal: 0 kB\nSwapFree: 0 kB\n`);
  assert.equal([swapOf(), swapOf(true)], [undefined, undefined]);
  const swap = 'SwapCached: 512000 kB\nSwapTotal: 4096000 kB\nSwapFree: 3072000 kB\n';
  put(join(files.proc, 'meminfo'), meminfo + swap);
  assert.is(availableHostMemory(false, files)!.availableMb, 1_500, 'Linux drops its swap cache');
  put(join(files.proc, 'self/status'), 'CapEff:\t000001ffff7fffff\n');
  assert.equal([swapOf(), swapOf(true)], ['unprivileged', 'containers']);
  put(join(files.proc, 'self/status'), 'CapEff:\t0000000000800000\n');
  const inCgroup = (line: string, folder: string, values: Record<string, number | string>) => {
    put(join(files.proc, 'self/cgroup'), `${line}/service/agent\n`);
    for (const [name, mb] of Object.entries(values))
      put(
        join(files.cgroups, folder, 'service', `memory.${name}`),
        `${typeof mb === 'number' ? mb * MB : mb}\n`,
      );
    return swapOf();
  };
  assert.is(inCgroup('0::', '', { 'swap.max': 'max', 'swap.current': 100 }), 3_000);
  assert.is(inCgroup('0::', '', { 'swap.max': 500 }), 400);
  assert.is(inCgroup('0::', '', { 'swap.max': 0 }), 0);
  const none = '9223372036854771712';
  const version1 = (memory: number | string, both: number | string) =>
    inCgroup('4:memory:', 'memory', {
      limit_in_bytes: memory,
      usage_in_bytes: 1_000,
      'memsw.limit_in_bytes': both,
      'memsw.usage_in_bytes': 1_100,
    });
  assert.equal(
    [version1(none, none), version1(2_000, none), version1(2_000, 2_500), version1(2_000, 2_000)],
    [3_000, 3_000, 400, 0],
  );
});

test('granted memory counts as taken until it is released', () => {
  const pool = { totalMb: 10_000, availableMb: 2_000 };
  const budget = new SpareMemoryBudget({ poolsOf: () => [pool], shield: () => undefined });
  const first = budget.grant('ann', 600, false)!;
  assert.equal([budget.fits('bob', 400), budget.fits('bob', 401)], [true, false]);
  assert.is(budget.grant('bob', 600, false), undefined);
  first.release();
  assert.ok(budget.grant('bob', 1_000, false));
});

test.run();
