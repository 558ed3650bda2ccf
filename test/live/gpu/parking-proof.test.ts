// When a host tries parking and what it concludes, with stand-ins for the driver and the kernel.
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { GpuAccess } from '../../../live/agent/gpu/access.ts';
import { DeviceGuard } from '../../../live/agent/gpu/device-guard.ts';
import type { ParkingTrials, Verdict } from '../../../live/agent/gpu/parking-proof.ts';
import type { KernelRuntime } from '../../../live/agent/kernel/runtime.ts';
import { HostTrials } from '../../../live/agent/trial/trials.ts';
import { Machine } from '../../gpu-days/machine.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { inVirtualTime } from '../../virtual-time.ts';

const log = pino({ level: 'silent' });
const WHOLE = { shared: false, vramMb: 0 };
const SHARED = { shared: true, vramMb: 0, claim: { needMb: 0, spareMb: 0 } };
const HOUR_MS = 3_600_000;

/** A host whose trials take `trialMs`, and end with the next of `verdicts`. */
async function host(models: string[], verdicts: Verdict[], trialMs = 2_000) {
  const tried: number[] = [];
  const trials: ParkingTrials = {
    models,
    missingLibrary: undefined,
    recall: async () => undefined,
    forget: async () => undefined,
    run: (gpu, signal) => {
      tried.push(gpu);
      const cancelled = once(signal, 'abort').then((): Verdict => ({ is: 'untried', reason: '' }));
      return Promise.race([cancelled, sleep(trialMs).then(() => verdicts.shift()!)]);
    },
  };
  const machine = new Machine(models.map(() => 8_192));
  const guard = new DeviceGuard(models.length, machine, log, {}, undefined, trials);
  const ann = guard.devicesOf('ann');
  await ann.read();
  /** Sends heartbeats for a while, and returns the state of parking. */
  const after = async (ms: number): Promise<string | undefined> => {
    for (let left = ms; left > 0; left -= Math.max(250, ms / 100)) {
      guard.report(undefined);
      await sleep(Math.max(250, ms / 100));
    }
    return guard.report(undefined).gpuReport?.parking?.state;
  };
  const canPark = (): boolean => {
    ann.bind([0]);
    ann.describe({ canPark: true });
    return ann.kept()!.canPark && ann.roomToSuspendMb(1) !== undefined;
  };
  return { ann, tried, after, canPark };
}

test('a host parks nothing until a trial has passed on each of its models', () =>
  inVirtualTime(async () => {
    const { tried, after, canPark } = await host(
      ['A', 'A', 'B'],
      [{ is: 'passed' }, { is: 'passed' }],
    );
    assert.is(await after(3_000), 'trying');
    assert.not.ok(canPark());
    assert.is(await after(3_000), 'on');
    assert.ok(canPark());
    await after(HOUR_MS);
    assert.equal(tried, [0, 2]);
  }));

test('a failed restore repeats the trial, and a failed trial is repeated after a pause', () =>
  inVirtualTime(async () => {
    const verdicts: Verdict[] = [
      { is: 'passed' },
      { is: 'failed', reason: 'no' },
      { is: 'passed' },
    ];
    const { ann, after, canPark } = await host(['A'], verdicts);
    assert.is(await after(3_000), 'on');
    ann.checkpointFailed('parked');
    assert.ok(canPark(), 'a refusal to park has cost nothing');
    ann.checkpointFailed('restored');
    assert.not.ok(canPark());
    assert.is(await after(HOUR_MS / 2), 'off');
    assert.is(await after(HOUR_MS), 'on');
  }));

test('a shared cell starts beside a trial, which ends if an allocation fails', () =>
  inVirtualTime(async () => {
    const { ann, after } = await host(['A'], [{ is: 'passed' }, { is: 'passed' }], 5_000);
    await after(250);
    ann.take(1, [0], SHARED);
    await ann.open!(1, [0]);
    assert.is(await after(0), 'trying');
    assert.is(await ann.makeRoom({ mb: 8_000, signal: new AbortController().signal }), 'made');
    assert.is(await after(0), 'off');
    assert.is(await after(20_000), 'on');
  }));

test('on a host that always has a job, the trial runs just before one, and never holds it up for long', () =>
  inVirtualTime(async () => {
    for (const [trialMs, state] of [
      [2_000, 'on'],
      [HOUR_MS, 'off'],
    ] as const) {
      const { ann, after } = await host(['A'], [{ is: 'passed' }], trialMs);
      ann.take(1, [0], WHOLE);
      assert.is(await after(1_000), 'waiting');
      await ann.open!(1, [0]);
      assert.is(await after(0), state);
    }
  }));

/** The trials of an agent that starts on `folder`. The driver's `park` is given. */
function trialsOn(
  folder: string,
  park: () => Promise<object>,
  driver = '580.1',
  isContained = false,
) {
  const access: GpuAccess = Object.assign(new Machine([8_192]), {
    isContained,
    driverVersion: async () => driver,
  });
  const makeRuntime = (_: unknown, events: { allocationFailed?: unknown }) =>
    ({
      pid: 1,
      start: async () => undefined,
      stop: async () => undefined,
      run: async () => {
        (events.allocationFailed as () => void)();
        return { reply: { content: Buffer.from('{"status": "ok"}') } };
      },
      cards: {
        measure: async () => ({ reason: '' }),
        park,
        restore: async () => ({ state: 'done' }),
      },
    }) as unknown as KernelRuntime;
  const removeFiles = async () => undefined;
  return new HostTrials({ access, models: ['A'], folder, log, makeRuntime, removeFiles });
}

test('a verdict holds for one driver, model and kind of kernel, and a hang is remembered', async () => {
  const folder = mkdtempSync(join(scratchFolder(), 'host-'));
  const { signal } = new AbortController();
  let afterHang: Verdict | undefined;
  const works = async (): Promise<object> => {
    afterHang = await trialsOn(folder, works).recall('A');
    return { state: 'done' };
  };
  assert.equal(await trialsOn(folder, works).run(0, signal), { is: 'passed' });
  assert.is(afterHang?.is, 'impossible');
  assert.equal(await trialsOn(folder, works).recall('A'), { is: 'passed' });
  assert.is(await trialsOn(folder, works).recall('B'), undefined);
  assert.is(await trialsOn(folder, works, '580.2').recall('A'), undefined);
  assert.is(await trialsOn(folder, works, '580.1', true).recall('A'), undefined);
  assert.is((await trialsOn(folder, works, '550.1').recall('A'))?.is, 'impossible');

  const refuses = async () => ({ state: 'refused', reason: 'CUDA error 999' });
  await trialsOn(folder, refuses, '600.1').run(0, signal);
  const failed = { is: 'failed', reason: 'its trial failed: CUDA error 999' };
  assert.equal(await trialsOn(folder, works, '600.1').recall('A'), failed);
});

test('a trial that is ended for a user leaves no verdict', async () => {
  const folder = mkdtempSync(join(scratchFolder(), 'host-'));
  const stop = new AbortController();
  const trials = trialsOn(folder, () => new Promise(() => stop.abort()));
  assert.is((await trials.run(0, stop.signal)).is, 'untried');
  assert.is(await trials.recall('A'), undefined);
});

test.run();
