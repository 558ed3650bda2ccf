import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import type {
  GpuAccessControl,
  GpuConsumer,
} from '../../../../live/agent/gpu/access-control-types.ts';
import { GpuAccessGuard } from '../../../../live/agent/gpu/gpu-access-guard.ts';
import { HostGpuLedger } from '../../../../live/agent/gpu/ledger/host-gpu-ledger.ts';
import type { GpuLedgerSettings } from '../../../../live/agent/gpu/ledger/lease-and-usage-records.ts';

const WHOLE = { shared: false, vramMb: 0 };
const shareOf = (vramMb: number) => ({ shared: true, vramMb });

/** Devices of which a test says who uses what; `said` has all that was asked of it. */
function fakeAccess(used: Record<string, readonly number[]>, said: string[]): GpuAccessControl {
  const note = async (what: string, { id, pid }: GpuConsumer, devices: readonly number[] = []) =>
    void said.push(`${what} ${id} ${pid} [${devices}]`);
  return {
    count: 2,
    numbers: [0, 1],
    memoryMb: [16_000, 16_000],
    enforced: 'none',
    reason: 'a test',
    creation: () => ({ devices: [], deviceRequests: [], env: {} }),
    started: (user) => note('started', user),
    lease: (user, devices) => note('lease', user, devices),
    end: (user, devices) => note('end', user, devices),
    usedBy: async (users) => users.map(({ id }) => used[id] ?? []),
  };
}

test('room that is made for a cell belongs to that cell', () => {
  const gpus = new HostGpuLedger(1, { memoryMb: [8_000], contextMb: 0, parkedMb: 90_000 });
  gpus.measured([{ memoryMb: 8_000, outsideMb: 0, isExclusive: false }]);
  const asking = (needMb: number) => ({ ...shareOf(0), claim: { needMb, spareMb: 0 } });
  for (const kernel of ['ann', 'bob']) {
    gpus.bind(kernel, [0]);
    gpus.describe(kernel, { usedMb: 3_500, canPark: true });
  }
  const asked = (by: string): string[] => gpus.requests.askedBy(by).map(({ kernel }) => kernel);
  assert.is(gpus.take('first', 1, [0], asking(3_500)), 'busy');
  assert.equal(asked('first'), ['ann']);
  gpus.parked('ann');
  assert.is(gpus.take('second', 1, [0], asking(3_500)), 'busy');
  assert.equal(asked('second'), ['bob']);
  assert.equal(gpus.take('first', 1, [0], asking(3_500)), [0]);
  assert.is(gpus.requests.workFor('first').parkings, 1);
  gpus.parked('bob');
  gpus.withdraw('second');
  assert.equal(gpus.take('third', 1, [0], asking(3_500)), [0], 'a cell that left keeps nothing');
});

test('devices are leased whole, all or none, and shared where asked', () => {
  const gpus = new HostGpuLedger(2);
  assert.equal(gpus.take('k1', 1, [0], WHOLE), [0]);
  assert.is(gpus.take('k2', 1, [0, 1], WHOLE), 'busy');
  assert.equal(gpus.holders(), ['k1', undefined]);
  assert.is(gpus.take('k2', 1, [2], WHOLE), 'unknown-device');
  assert.equal(gpus.take('k2', 1, [0], WHOLE), [1], 'the books may be behind');
  assert.is(gpus.take('k3', 1, [1], WHOLE), 'busy');
  gpus.release('k1', 1);
  gpus.release('k2', 1);
  assert.equal(gpus.holders(), [undefined, undefined]);
  assert.equal(gpus.take('k1', 2, [1], shareOf(0)), [1]);
  assert.equal(gpus.take('k2', 2, [1], shareOf(0)), [1], 'who shares in the books does here');
  assert.equal(gpus.take('k3', 2, [0], shareOf(0)), [0]);
  assert.is(gpus.take('k4', 2, [0], WHOLE), 'busy');
  gpus.forget('k3');
  assert.equal(gpus.take('k4', 2, [0], WHOLE), [0]);
  assert.equal(gpus.take('k4', 2, [1], WHOLE), [0], 'asked again, it has the same');
});

test('HostGpuLedger gives a kernel the GPUs that its process is bound to', () => {
  const gpus = new HostGpuLedger(3);
  assert.equal(gpus.take('k1', 1, [0], WHOLE), [0]);
  assert.equal(gpus.take('k2', 1, [1], WHOLE), [1]);
  gpus.bind('k1', [0]);
  gpus.bind('k2', [1]);
  gpus.release('k1', 1);
  gpus.release('k2', 1);
  assert.equal(gpus.take('k2', 2, [0], WHOLE), [1]);
  assert.equal(gpus.take('k3', 1, [1], WHOLE), [2], 'what k1 keeps is left to it');
  assert.equal(gpus.take('k1', 2, [2], WHOLE), [0]);
  gpus.release('k1', 2);
  gpus.release('k2', 2);
  assert.is(gpus.take('k2', 3, [0, 1], WHOLE), 'restart-process', 'it sees one');
  gpus.unbind('k2');
  assert.is(gpus.take('k2', 3, [0, 1], WHOLE), 'busy');
  gpus.unbind('k1');
  assert.equal(gpus.take('k2', 3, [0, 1], WHOLE), [0, 1]);
  gpus.bind('k2', [0, 1]);
  gpus.release('k2', 3);
  assert.equal(gpus.take('k4', 1, [0], WHOLE), 'busy');
  gpus.release('k3', 1);
  assert.equal(gpus.take('k4', 1, [0], WHOLE), [2]);
  assert.equal(gpus.take('k2', 4, [1], WHOLE), [0], 'the first that it sees');
});

test('HostGpuLedger reclaims a GPU from an idle process before leasing it to another kernel', () => {
  const gpus = new HostGpuLedger(2);
  gpus.take('k1', 1, [0, 1], WHOLE);
  gpus.bind('k1', [0, 1]);
  assert.is(gpus.take('k2', 1, [0], WHOLE), 'busy');
  assert.not(gpus.requests.wayOut('k1'), 'a lease is not asked back');
  assert.equal(gpus.release('k1', 1), [0, 1]);
  assert.equal(gpus.release('k1', 1), []);
  assert.equal(gpus.take('k1', 2, [1], WHOLE), [0], 'its own it may have again');
  assert.is(gpus.take('k2', 1, [0], WHOLE), 'busy');
  assert.not(gpus.requests.wayOut('k1'), 'no process gives way during its cell');
  gpus.release('k1', 2);
  assert.is(gpus.take('k2', 1, [0, 1], WHOLE), 'busy');
  assert.ok(gpus.requests.wayOut('k1'));
  assert.is(gpus.take('k2', 1, [0], WHOLE), 'busy', 'it has not ended yet');
  gpus.unbind('k1');
  assert.not(gpus.requests.wayOut('k1'), 'its next process has nothing');
  assert.equal(gpus.take('k2', 1, [0], WHOLE), [0]);
});

test('HostGpuLedger counts CUDA contexts and shares against the memory of a GPU', () => {
  const gpus = new HostGpuLedger(1, { memoryMb: [10_000], contextMb: 500 });
  assert.equal(gpus.take('k1', 1, [0], shareOf(4_000)), [0]);
  assert.is(gpus.take('k2', 1, [0], shareOf(5_001)), 'busy', '9001 and two contexts');
  assert.equal(gpus.take('k2', 1, [0], shareOf(5_000)), [0]);
  assert.is(gpus.take('k3', 1, [0], WHOLE), 'busy', 'shares are out');
  gpus.bind('k2', [0]);
  gpus.release('k2', 1);
  assert.equal(gpus.take('k3', 1, [0], shareOf(4_500)), [0], 'three contexts fit');
  gpus.release('k3', 1);
  assert.is(gpus.take('k3', 1, [0], shareOf(4_501)), 'busy');
  assert.not(gpus.requests.wayOut('k1'));
  assert.ok(gpus.requests.wayOut('k2'), 'a context that only waits makes room');
  gpus.unbind('k2');
  assert.equal(gpus.take('k3', 1, [0], shareOf(4_501)), [0]);
});

/** A host whose kernels k0, k1, … each keep the GPU of their number, with 1,000 MB on it. */
function kept(count: number, memory: Partial<GpuLedgerSettings> = {}): HostGpuLedger {
  const gpus = new HostGpuLedger(count, {
    memoryMb: [],
    contextMb: 0,
    parkedMb: 10_000,
    ...memory,
  });
  for (let gpu = 0; gpu < count; gpu++) {
    gpus.take(`k${gpu}`, 0, [gpu]);
    gpus.bind(`k${gpu}`, [gpu]);
    gpus.describe(`k${gpu}`, { usedMb: 1_000, canPark: true });
    gpus.release(`k${gpu}`, 0);
  }
  return gpus;
}

test('HostGpuLedger parks the longest-idle kernel, and skips one that cannot be parked', () => {
  const gpus = kept(3);
  gpus.describe('k0', { canPark: false, canRestart: false });
  assert.is(gpus.keptBy('k0')?.state, 'stuck');
  assert.is(gpus.take('new', 1, [0]), 'busy');
  assert.equal(gpus.requests.askedBy('new'), [{ kernel: 'k1', way: 'park' }]);
  gpus.parked('k1');
  assert.equal(gpus.take('new', 1, [0]), [1]);
  assert.equal(gpus.requests.workFor('new'), { process: 'kept', parkings: 1, restarts: 0 });
  assert.is(gpus.take('k1', 1, [2]), 'restart-process', 'its own GPU is leased');
  gpus.describe('k1', { canRestart: false });
  assert.is(gpus.take('k1', 1, [2]), 'busy', 'it would lose something');
  gpus.release('new', 1);
  assert.equal(gpus.take('k1', 1, [2]), [1]);
});

test('parked memory has a budget, beyond which the kernel idle longest ends', () => {
  const gpus = kept(2, { parkedMb: 1_500 });
  gpus.parked('k0');
  assert.is(gpus.take('new', 1, [0, 1]), 'busy');
  assert.equal(gpus.requests.askedBy('new'), [{ kernel: 'k0', way: 'restart' }]);
  gpus.describe('k0', { canRestart: false });
  gpus.take('new', 1, [0, 1]);
  assert.equal(
    gpus.requests.askedBy('new'),
    [{ kernel: 'k1', way: 'restart' }],
    'no variable is lost',
  );
});

test('what an idle process keeps of a GPU is not handed out as a share', () => {
  const gpus = kept(1, { memoryMb: [3_000], contextMb: 500 });
  assert.is(gpus.take('new', 1, [0], shareOf(1_001)), 'busy');
  assert.equal(gpus.take('new', 1, [0], shareOf(1_000)), [0]);
});

test('a GPU is opened only when the memory of its last process has fallen', async () => {
  const [used, said]: [number[], string[]] = [[300, 0], []];
  const access = { ...fakeAccess({}, said), usedMb: async () => [...used] };
  const guard = new GpuAccessGuard(2, access, pino({ level: 'silent' }), { gpuFreeMs: 1 });
  const [one, two] = ['k1', 'k2'].map((name) => guard.devicesOf(name));
  for (const [leftMb, outcome] of [
    [9_000, 'gpu-lease-failed'],
    [300, 'opened'],
  ] as const) {
    one!.take(1, [0], WHOLE);
    await one!.open!(101, [0]);
    one!.bind([0]);
    one!.release(1);
    one!.unbind();
    used[0] = leftMb;
    two!.take(1, [0], WHOLE);
    const opened = two!.open!(102, [0]);
    assert.is(
      await opened.then(
        () => 'opened',
        ({ code }) => code,
      ),
      outcome,
    );
    two!.release(1);
  }
});

test('HostGpuLedger.seen binds a kernel to its visible GPUs, and reports unleased use', () => {
  const gpus = new HostGpuLedger(3);
  gpus.take('k1', 1, [0, 1], WHOLE);
  assert.equal(gpus.seen('k1', [1]), { never: [], taken: [] });
  assert.equal(gpus.keptBy('k1')?.cards, [0, 1], 'CUDA saw both');
  gpus.release('k1', 1);
  assert.equal(gpus.seen('k1', [1]), { never: [], taken: [] }, 'kept');
  assert.equal(gpus.seen('k1', [1, 2]), { never: [2], taken: [] });
  gpus.take('k2', 1, [2], WHOLE);
  assert.equal(gpus.seen('k2', [2, 0]), { never: [0], taken: [] });
  gpus.unbind('k1');
  assert.equal(gpus.seen('k1', [1]), { never: [1], taken: [] }, 'a new process had none');
  assert.equal(gpus.keptBy('k1'), undefined);
});

test('GpuAccessGuard evicts a process that uses a GPU leased to another kernel', async () => {
  const [used, said]: [Record<string, number[]>, string[]] = [{}, []];
  const guard = new GpuAccessGuard(2, fakeAccess(used, said), pino({ level: 'silent' }));
  const [one, two] = ['k1', 'k2'].map((name) => guard.devicesOf(name));
  assert.equal(one!.take(1, [0], WHOLE), [0]);
  await one!.open!(101, [0]);
  one!.release(1);
  assert.equal(two!.take(1, [0], WHOLE), [0], 'nobody knows of its use yet');
  await two!.open!(102, [0]);
  assert.equal(said.splice(0), [
    'started k1 101 []',
    'lease k1 101 [0]',
    'end k1 101 [0]',
    'started k2 102 []',
    'lease k2 102 [0]',
  ]);
  Object.assign(used, { k1: [0], k2: [0] });
  await guard.poll();
  const exit = 'it used GPU 0, which it does not have any more';
  assert.equal(one!.watch(101, 0), { letsGo: true, exit });
  assert.is(one!.watch(101, 0), undefined, 'it is told once');
  assert.is(two!.watch(102, 0), undefined);
  used['k2'] = [0, 1];
  await guard.poll();
  const never =
    'it used GPU 1, which it was never given (did a program set CUDA_VISIBLE_DEVICES, or ignore it?)';
  assert.equal(two!.watch(102, 0), { letsGo: false, exit: never });
  await guard.poll();
  one!.forget();
  two!.forget();
  assert.is(two!.watch(0, 0), undefined);
});

test('idleMs reports how long the GPUs of a cell have been idle, and resets on activity', async () => {
  let busy = [0, 7];
  const access = {
    ...fakeAccess({}, []),
    busy: async () => busy,
    usedMb: async () => [900, 5],
    memoryMb: [8_000, 8_000],
  };
  const guard = new GpuAccessGuard(2, access, pino({ level: 'silent' }));
  const devices = guard.devicesOf('k1');
  devices.take(1, [0], WHOLE);
  await devices.open!(101, [0]);
  assert.is(devices.idleMs!(), 0);
  await guard.poll();
  await new Promise((resolve) => setTimeout(resolve, 5));
  assert.ok(devices.idleMs!() > 0);
  assert.equal(devices.memory!(), { usedMb: 900, totalMb: 8_000 });
  busy = [1, 0];
  await guard.poll();
  assert.is(devices.idleMs!(), 0);
  busy = [0, 0];
  await guard.poll();
  devices.release(1);
  assert.is(devices.idleMs!(), 0, 'the cell has ended');
  assert.is(devices.memory!(), undefined);
});

test('GpuAccessGuard logs a failing poll once, and keeps polling', async () => {
  const lines: string[] = [];
  const log = pino({}, { write: (line: string) => void lines.push(line) });
  let fails = 3;
  const access: GpuAccessControl = {
    ...fakeAccess({}, []),
    usedBy: async () => {
      if (fails-- > 0) throw new NbosError('gpu-unusable', 'the driver does not answer');
      return [[0]];
    },
  };
  const guard = new GpuAccessGuard(2, access, log, { gpuContextMb: 0, gpuLookMs: 10 });
  const devices = guard.devicesOf('k1');
  const told: string[] = [];
  for (let now = 0; now < 100; now += 5) {
    told.push(devices.watch(101, now)?.exit ?? '');
    await new Promise((resolve) => setImmediate(resolve));
  }
  assert.is(lines.filter((line) => line.includes('cannot be seen')).length, 1);
  assert.ok(
    told.includes(
      'it used GPU 0, which it was never given (did a program set CUDA_VISIBLE_DEVICES, or ignore it?)',
    ),
  );
});

test.run();
