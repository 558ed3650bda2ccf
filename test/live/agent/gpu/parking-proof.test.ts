// When a host tries parking and what it concludes, with stand-ins for the driver and the kernel.
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { GpuAccessControl } from '../../../../live/agent/gpu/access-control-types.ts';
import { GpuAccessGuard } from '../../../../live/agent/gpu/gpu-access-guard.ts';
import type {
  GpuFeatureTester,
  TrialVerdict,
} from '../../../../live/agent/gpu/gpu-feature-gate.ts';
import { GpuFeatureTrials } from '../../../../live/agent/gpu-trials/gpu-feature-trials.ts';
import { UNFINISHED_TRIAL_REASON } from '../../../../live/agent/gpu-trials/stored-verdicts.ts';
import { loadLibcudaStandIn } from '../../../../live/agent/kernel/memory-requests/libcuda-stand-in.ts';
import type { KernelEvents, KernelRuntime } from '../../../../live/agent/kernel/runtime.ts';
import { CUDA_SHIM_PENDING_TEXT } from '../../../../live/protocol/wire/gpu-memory.ts';
import { testWithPart } from '../../../support/skip.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import { Machine } from '../../../system/gpu-days/machine.ts';
import { scratchFolder } from '../../../traces/scratch.ts';

const log = pino({ level: 'silent' });
const library = await loadLibcudaStandIn();
const NO_LIBRARY = 'failure' in library ? library.failure : '';
const WHOLE = { shared: false, vramMb: 0 };
const SHARED = { shared: true, vramMb: 0, claim: { needMb: 0, spareMb: 0 } };
const HOUR_MS = 3_600_000;

/** A host whose trials take `trialMs`, and end with the next of `verdicts`. */
async function host(
  models: string[],
  verdicts: TrialVerdict[],
  trialMs = 2_000,
  triesStandIn = false,
) {
  const tried: number[] = [];
  const trials: GpuFeatureTester = {
    models,
    users: () => [],
    recall: async (subject) =>
      subject === 'stand-in' && !triesStandIn ? { kind: 'passed' } : undefined,
    forget: async () => undefined,
    run: (_subject, gpu, signal) => {
      tried.push(gpu);
      const cancelled = once(signal, 'abort').then(
        (): TrialVerdict => ({ kind: 'untried', reason: '' }),
      );
      return Promise.race([cancelled, sleep(trialMs).then(() => verdicts.shift()!)]);
    },
  };
  const machine = new Machine(models.map(() => 8_192));
  const guard = new GpuAccessGuard(
    models.length,
    machine,
    log,
    { askForRoom: 1 },
    undefined,
    trials,
  );
  const ann = guard.devicesOf('ann');
  // A host's first cell can come before its first reading of the driver.
  if (!triesStandIn) await ann.read();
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
  return { ann, bob: guard.devicesOf('bob'), tried, after, canPark };
}

test('a host parks nothing until a trial has passed on each of its models', () =>
  inVirtualTime(async () => {
    const { tried, after, canPark } = await host(
      ['A', 'A', 'B'],
      [{ kind: 'passed' }, { kind: 'passed' }],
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
    const verdicts: TrialVerdict[] = [
      { kind: 'passed' },
      { kind: 'failed', reason: 'no' },
      { kind: 'passed' },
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

test('no trial runs beside a cell: it runs before the cell, or after it', () =>
  inVirtualTime(async () => {
    const { ann, tried, after } = await host(
      ['A'],
      [{ kind: 'passed' }, { kind: 'passed' }],
      20_000,
    );
    await after(250);
    ann.take(1, [0], SHARED);
    await ann.open!(1, [0]);
    assert.is(await after(0), 'on');
    ann.checkpointFailed('restored');
    assert.is(await after(HOUR_MS), 'waiting');
    assert.equal(tried, [0]);
    ann.release(1);
    assert.is(await after(25_000), 'on');
  }));

test('a trial ends if an allocation between cells fails', () =>
  inVirtualTime(async () => {
    const { ann, after } = await host(['A'], [{ kind: 'passed' }, { kind: 'passed' }], 5_000);
    ann.bind([0]);
    assert.is(await after(250), 'trying');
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
      const { ann, after } = await host(['A'], [{ kind: 'passed' }], trialMs);
      ann.take(1, [0], WHOLE);
      assert.is(await after(1_000), 'waiting');
      await ann.open!(1, [0]);
      assert.is(await after(0), state);
    }
  }));

test("a host's first cells wait for the trial of the stand-in, however slow", () =>
  inVirtualTime(async () => {
    for (const [verdict, whyNoRoom] of [
      [{ kind: 'passed' }, undefined],
      [{ kind: 'failed', reason: 'it crashed' }, 'it crashed'],
    ] as const) {
      const verdicts: TrialVerdict[] = [verdict, { kind: 'passed' }];
      const { ann, bob, tried } = await host(['A'], verdicts, 5 * 60_000, true);
      assert.is(ann.whyNoRoom(), CUDA_SHIM_PENDING_TEXT);
      for (const each of [ann, bob]) each.take(1, [0], SHARED);
      const seen = [ann, bob].map((each, at) => each.open!(1 + at, [0]).then(each.whyNoRoom));
      assert.equal(await Promise.all(seen), [whyNoRoom, whyNoRoom]);
      assert.equal(tried, [0, 0]);
    }
  }));

/** The trials of an agent that starts on `folder`. The driver's `park` is given. */
function trialsOn(
  folder: string,
  park: () => Promise<object>,
  driver = '580.1',
  isContained = false,
  errorOf = (_statement: string): string => '',
) {
  const access: GpuAccessControl = Object.assign(new Machine([8_192]), {
    isContained,
    driverVersion: async () => driver,
  });
  const makeRuntime = (_: unknown, { gpuRoom }: KernelEvents) =>
    ({
      pid: 1,
      start: async () => undefined,
      stop: async () => undefined,
      run: async ({ request }: { request: { content: string } }) => {
        await gpuRoom!.make({ mb: 1, signal: new AbortController().signal });
        const evalue = errorOf(/in_child\(source, '\w+', \w+\)/.exec(request.content)?.[0] ?? '');
        const reply = { status: evalue === '' ? 'ok' : 'error', evalue };
        return { reply: { content: Buffer.from(JSON.stringify(reply)) } };
      },
      cards: {
        measure: async () => ({ reason: undefined }),
        park,
        restore: async () => ({ state: 'done' }),
      },
    }) as unknown as KernelRuntime;
  const removeFiles = async () => undefined;
  return new GpuFeatureTrials({ access, models: ['A'], folder, log, makeRuntime, removeFiles });
}

test('a verdict holds for one driver, model and kind of kernel, and a hang is remembered', async () => {
  const folder = mkdtempSync(join(scratchFolder(), 'host-'));
  const { signal } = new AbortController();
  let afterHang: TrialVerdict | undefined;
  const works = async (): Promise<object> => {
    afterHang ??= await trialsOn(folder, works).recall('parking', 'A');
    return { state: 'done' };
  };
  assert.equal(await trialsOn(folder, works).run('parking', 0, signal), { kind: 'passed' });
  assert.is(afterHang?.kind, 'impossible');
  assert.equal(await trialsOn(folder, works).recall('parking', 'A'), { kind: 'passed' });
  assert.is(await trialsOn(folder, works).recall('parking', 'B'), undefined);
  assert.is(await trialsOn(folder, works, '580.2').recall('parking', 'A'), undefined);
  assert.is(await trialsOn(folder, works, '580.1', true).recall('parking', 'A'), undefined);
  assert.is((await trialsOn(folder, works, '550.1').recall('parking', 'A'))?.kind, 'impossible');

  const refuses = async () => ({ state: 'refused', reason: 'CUDA error 999' });
  await trialsOn(folder, refuses, '600.1').run('parking', 0, signal);
  const failed = { kind: 'failed', reason: 'its trial failed: CUDA error 999' };
  assert.equal(await trialsOn(folder, works, '600.1').recall('parking', 'A'), failed);
});

test('a trial that is ended for a user leaves no verdict', async () => {
  const folder = mkdtempSync(join(scratchFolder(), 'host-'));
  const stop = new AbortController();
  const trials = trialsOn(folder, () => new Promise(() => stop.abort()));
  assert.is((await trials.run('parking', 0, stop.signal)).kind, 'untried');
  assert.is(await trials.recall('parking', 'A'), undefined);
});

test('if only exportable memory fails or hangs, other processes are still parked', async () => {
  const folder = mkdtempSync(join(scratchFolder(), 'host-'));
  let parkings = 0;
  let afterHang: TrialVerdict | undefined;
  const park = async (): Promise<object> => {
    if (++parkings === 1) return { state: 'done' };
    afterHang = await trialsOn(folder, park).recall('parking', 'A');
    return { state: 'refused', reason: 'CUDA error 801' };
  };
  const verdict = { kind: 'passed', whyNoExportable: 'its trial failed: CUDA error 801' };
  assert.equal(
    await trialsOn(folder, park).run('parking', 0, new AbortController().signal),
    verdict,
  );
  assert.equal(await trialsOn(folder, park).recall('parking', 'A'), verdict);
  assert.equal(afterHang, { kind: 'passed', whyNoExportable: UNFINISHED_TRIAL_REASON });
});

testWithPart(
  test,
  NO_LIBRARY,
  'a trial of the CUDA stand-in fails only for steps that pass without the stand-in',
  async () => {
    for (const [failing, expected] of [
      [/nothing/, 'passed'],
      [/torch/, 'passed'],
      [/torch', True/, 'failed'],
      [/driver', True/, 'failed'],
      [/driver/, 'untried'],
    ] as const) {
      const folder = mkdtempSync(join(scratchFolder(), 'host-'));
      const errorOf = (statement: string): string => (failing.test(statement) ? 'crash' : '');
      const trials = trialsOn(folder, async () => ({}), '550.1', false, errorOf);
      assert.is(
        (await trials.run('stand-in', 0, new AbortController().signal)).kind,
        expected,
        `${failing}`,
      );
      assert.is((await trials.recall('stand-in', 'A'))?.kind ?? 'untried', expected);
    }
  },
);

test.run();
