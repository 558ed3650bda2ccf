import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { GpuAccessGuard } from '../../../../live/agent/gpu/gpu-access-guard.ts';
import type { LogEntry } from '../../../../live/protocol/log/entries.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import { decisionOf, nextEpoch, notices } from './driver.ts';
import { FakeGpus, GPUS, GpuProcess } from './fake-gpus.ts';
import { startOf, submitOf, World } from './world.ts';

async function until(what: string, holds: () => unknown): Promise<void> {
  for (const end = performance.now() + 60_000; !holds(); await sleep(10))
    assert.ok(performance.now() < end, `never: ${what}`);
}

/** A host with two GPUs. Returns the function that starts a kernel on it. */
function gpuHost() {
  const machine = new FakeGpus(() => 0.5, new Set());
  const limits = { parkedMb: 100_000, parkingOffMs: 30_000 };
  const guard = new GpuAccessGuard(GPUS.length, machine, pino({ level: 'silent' }), limits);
  return async (name: string) => {
    const world = new World({ seed: 1, hosts: 1 });
    Object.defineProperty(world, 'now', { get: () => performance.now() });
    world.after = (ms, call) => void setTimeout(call, ms);
    const host = world.hosts[0]!;
    const processes: GpuProcess[] = [];
    host.devices = guard.devicesOf(name);
    host.makePython = (python) => {
      processes.push(new GpuProcess(machine, python));
      return python;
    };
    await host.start();
    let [cell, attempt] = [0, 0];
    /** The cell's decision, or how many GPUs it was yielded for. */
    const run = async (code: string, devices = GPUS) => {
      const start = { ...startOf(cell, ++attempt, nextEpoch(), 1), devices };
      await host.replica!.propose([submitOf(cell, code), start as LogEntry]);
      const yielded = () => notices(world, 'yielded').find(([, of]) => of.attempt === attempt);
      await until(`${name} ends ${code}`, () => yielded() ?? decisionOf(world, cell));
      assert.equal(machine.violations, []);
      return yielded() ? yielded()![1].gpus : decisionOf(world, cell++)!.type;
    };
    return { run, processes, world, kept: () => guard.gpus.keptBy(name) };
  };
}

test("a job that outlives its cell is parked before a neighbour's cell", () =>
  inVirtualTime(async () => {
    const start = gpuHost();
    const [ada, bob] = [await start('ada'), await start('bob')];
    await ada.run('job');
    assert.is(await bob.run('cuda'), 'end');
    assert.is(ada.kept()?.state, 'parked');
    await ada.run('x=1');
    assert.equal([ada.processes.length, ada.processes[0]!.occupied], [1, GPUS]);
  }));

for (const canPark of [true, false])
  test(`a job that starts CUDA under a neighbour's lease is ${canPark ? 'parked' : 'killed if it cannot be parked'}`, () =>
    inVirtualTime(async () => {
      const start = gpuHost();
      const [ada, bob] = [await start('ada'), await start('bob')];
      await ada.run('thread');
      const neighbour = bob.run('cuda;sleep 7000');
      await until('the neighbour runs', () => bob.processes[0]!.occupied.length);
      ada.processes[0]!.startJob(GPUS);
      if (!canPark) ada.processes[0]!.measure = async () => ({ usedMb: 0, reason: 'NCCL' });
      await neighbour;
      const deaths = notices(ada.world, 'process-died').map(([, { exit }]) => exit);
      assert.equal(deaths, canPark ? [] : ['it used GPU 0, 1, which it does not have any more']);
      assert.is(ada.kept()?.state, canPark ? 'parked' : undefined);
    }));

test('failed checkpoints in three kernels switch parking off on their host for a while', () =>
  inVirtualTime(async () => {
    const start = gpuHost();
    for (const name of ['a', 'b', 'c']) {
      const kernel = await start(name);
      await kernel.run('cuda');
      assert.ok(kernel.kept()?.canPark);
      kernel.processes[0]!.park = async () => ({ state: 'failed', reason: 'CUDA error 999' });
    }
    const last = await start('d');
    await last.run('cuda');
    assert.is(last.kept()?.canPark, false);
    await until('parking is on again', () => last.kept()?.canPark);
  }));

test.run();
