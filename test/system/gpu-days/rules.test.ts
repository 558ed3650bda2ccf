import * as assert from 'uvu/assert';
import type { CellSubmitted } from '../../../core/events.ts';
import type { Policy } from '../../../core/policies/policy.ts';
import { sharedPolicy } from '../../../core/policies/shared.ts';
import { defaultResourcesForGpus } from '../../../core/state/resources.ts';
import { GpuFailureHistory } from '../../../live/gateway/control/cells/gpu-failure-history.ts';
import { parameterSweepKey } from '../../../live/gateway/jobs/gpu-sharing.ts';
import { mayBeOutOfMemoryError } from '../../../live/protocol/wire/gpu-memory.ts';
import { virtualSuite } from '../../support/virtual-time.ts';
import type { MemoryStep } from './day.ts';
import { BUSY_PERCENT, CONTEXT_MB } from './machine.ts';
import { type Kernel, Site } from './site.ts';

const test = virtualSuite('the rules of GPU memory');
const EMPTY: MemoryStep = { to: 'empty-cache' };
const load = (mb: number): MemoryStep => ({ to: 'load', mb });
const batch = (mb: number): MemoryStep => ({ to: 'batch', mb });

async function server(gpusMb = [8_192], canPark = true, policy: Policy = sharedPolicy) {
  const site = new Site({ gpusMb, driver: canPark ? 'parks' : 'old' }, policy);
  /** Starts a cell that has run for over a minute, and returns the function that ends it. */
  const train = async (
    kernel: Kernel,
    steps: MemoryStep[],
    fields: Partial<CellSubmitted> = {},
  ) => {
    let isOver = false;
    const cell = kernel.run(steps, () => isOver, fields);
    await site.pass(70_000);
    return async (): Promise<void> => {
      isOver = true;
      assert.ok(await cell);
    };
  };
  return { site, train, ann: await site.open(), bob: await site.open() };
}

test('a freed memory spike reserves no GPU memory', async () => {
  const { site, train, ann, bob } = await server();
  await train(ann, [load(200), batch(7_400), EMPTY]);
  assert.ok(await bob.run([load(6_000)]));
  assert.equal(site.seen, []);
});

test('a training that fills the GPU is suspended once for a newcomer, and returns', async () => {
  const { site, train, ann, bob } = await server([2_048]);
  const stop = await train(ann, [load(1_600)]);
  assert.ok(await bob.run([load(100)]));
  await stop();
  assert.equal(site.seen, ['wait 1', 'suspend 0', 'park 1']);
});

test('an idle cache is emptied first, and its owner later waits for memory instead of failing', async () => {
  const { site, train, ann, bob } = await server([8_192], false);
  await ann.run([load(200), batch(6_000)]);
  const stop = await train(bob, [load(3_000)]);
  assert.equal(site.seen, ['trim 0']);
  const cell = ann.run([batch(6_000)]);
  await site.pass(30_000);
  await stop();
  assert.ok(await cell);
  assert.equal(site.seen, ['trim 0', 'wait 0', 'end 1']);
});

test('where allocations can wait, a small cell starts without getting its cache back', async () => {
  const { site, train, ann, bob } = await server();
  await ann.run([load(200), batch(6_000)]);
  const stop = await train(bob, [load(3_000)]);
  assert.ok(await ann.run([load(10)]));
  assert.equal(site.seen, ['trim 0']);
  await stop();
});

test('the cache of an oversized batch is not reserved again for the next, smaller batch', async () => {
  const { site, train, ann, bob } = await server([8_192], false);
  await ann.run([load(200), batch(9_000)]);
  await train(bob, [load(3_000)]);
  assert.ok(await ann.run([batch(400)]));
  assert.equal(site.seen, ['error 0', 'trim 0']);
});

test('an allocation waits for a neighbour that takes seconds to exit, and ends no other', async () => {
  const { site, ann, bob } = await server([8_192], false);
  const cy = await site.open();
  site.machine.exitMs = 3_000;
  await ann.run([load(3_000)]);
  await cy.run([load(200)]);
  assert.ok(await bob.run([load(6_000)]));
  assert.equal(site.seen, ['end 0']);
});

test('a new cell cannot allocate the GPU fraction that a running cell has reserved', async () => {
  const { site, train, ann, bob } = await server();
  await train(ann, [load(200)], { need: defaultResourcesForGpus(500) });
  assert.not.ok(await bob.run([load(5_000)]));
  assert.ok(await bob.run([load(3_000)]));
  assert.equal(site.seen, ['error 1']);
});

test("a fork's first cell waits until the size of its original is free", async () => {
  const { site, train, ann, bob } = await server();
  await ann.run([load(3_000)]);
  const fork = await site.open({}, ann);
  await train(bob, [load(200)], { need: defaultResourcesForGpus(750) });
  assert.ok(await fork.run([load(3_000)]));
  assert.ok(site.seen.includes('wait 2'), site.seen.join());
});

test("a user's training is paused for their new cell, until that cell ends", async () => {
  const { site, train, ann } = await server();
  const annsOther = await site.open({}, ann);
  const stopTraining = await train(ann, [load(5_000)]);
  const stopNewCell = await train(annsOther, [load(5_000)]);
  await site.pass(900_000);
  assert.equal(
    site.seen.filter((each) => each.startsWith('suspend')),
    ['suspend 0'],
  );
  await stopNewCell();
  await stopTraining();
});

test('a parked process does not return to memory that a running cell was promised', async () => {
  const { site, train, ann, bob } = await server();
  await bob.run([load(5_000)]);
  await site.pass(2_000);
  await train(ann, [load(200)], { need: defaultResourcesForGpus(500) });
  const unaware = { shared: true, vramMb: 0, claim: { needMb: 0, spareMb: 0 } };
  assert.is(bob.devices.take(99, [0], unaware), 'busy', 'the host refuses by itself');
  assert.ok(await bob.run([]));
  assert.equal(site.seen, ['park 1', 'wait 1', 'suspend 0']);
});

test('a failed allocation waits for a short cell, and an abort ends that wait', async () => {
  const { site, ann, bob } = await server();
  await bob.run([load(200)]);
  const endsAt = performance.now() + 6_000;
  const short = ann.run([load(6_000)], () => performance.now() >= endsAt);
  await site.pass(1_000);
  assert.is(await bob.devices.makeRoom({ mb: 4_000, signal: AbortSignal.timeout(500) }), 'refused');
  assert.ok(performance.now() < endsAt);
  assert.equal(await Promise.all([short, bob.run([load(4_000)])]), [true, true]);
  assert.equal(site.seen, ['park 0']);
});

test('a cell that cannot ask for memory fails once, and its rerun evicts idle neighbours', async () => {
  for (const [canPark, seen] of [
    [true, ['error 1', 'park 0']],
    [false, ['error 1', 'end 0']],
  ] as const) {
    const { site, ann, bob } = await server([8_192], canPark);
    await ann.run([load(3_000)]);
    await site.pass(2_000);
    bob.asksForRoom = false;
    while (!(await bob.run([load(5_000)])));
    assert.equal(site.seen, seen);
  }
});

test('a running cell keeps a reserve, from caches first, and no process is ended for it', async () => {
  for (const [canPark, cacheMb, freeMb, seen] of [
    [true, 0, 520, []],
    [true, 1_000, 100, ['trim 0']],
    [true, 0, 100, ['park 0']],
    [false, 0, 100, []],
  ] as const) {
    const { site, train, ann, bob } = await server([8_192], canPark);
    await ann.run([load(2_000), batch(cacheMb)]);
    await train(bob, [load(site.machine.freeOn(0) - CONTEXT_MB - freeMb)]);
    assert.equal(site.seen, seen);
    assert.is(bob.devices.work()?.reserveParkings, seen[0] === 'park 0' ? 1 : undefined);
  }
});

test('of two threads that call makeRoom at once, one succeeds and one is refused', async () => {
  const { site, ann, bob } = await server();
  for (const each of [ann, bob]) await each.run([load(2_500)]);
  const { signal } = new AbortController();
  const answers = Promise.all(
    [ann, bob].map(({ devices }) => devices.makeRoom({ mb: 3_000, signal })),
  );
  await site.pass(2_000);
  assert.equal([await answers, site.seen], [['made', 'refused'], ['park 1']]);
});

test('a restore that does not fit is planned again with what a thread has taken since', async () => {
  const { site, ann, bob } = await server();
  await bob.run([load(2_500)]);
  await ann.run([load(2_500)], undefined, { wholeGpus: true });
  await site.pass(20_000);
  await ann.process.run(0, [load(5_500)]);
  assert.not.ok(await bob.devices.fits([0]));
  assert.is(ann.devices.kept()?.keptMb, 5_500 + CONTEXT_MB);
});

test('after an out-of-memory error, an idle cache is emptied even for a cell with other code', async () => {
  const { site, ann, bob } = await server();
  await ann.run([load(200), batch(6_000)]);
  bob.asksForRoom = false;
  assert.equal([await bob.run([load(3_000)]), await bob.run([load(2_800)])], [false, true]);
  assert.equal(site.seen, ['error 1', 'trim 0']);
});

test('no allocation fails for a neighbour that has not started CUDA', async () => {
  const { site, ann, bob } = await server();
  await (await site.open()).run([load(200)]);
  await ann.run([load(200)]);
  const claim = { needMb: CONTEXT_MB, spareMb: 0 };
  assert.equal(bob.devices.take(1, [0], { shared: true, vramMb: 0, claim }), [0]);
  assert.ok(await ann.run([load(7_700)]));
});

test('the rerun of a cell that ran out of memory suspends a training neighbour', async () => {
  const { site, train, ann, bob } = await server();
  const stop = await train(ann, [load(3_000)]);
  bob.asksForRoom = false;
  assert.equal([await bob.run([load(5_000)]), await bob.run([load(5_000)])], [false, true]);
  await stop();
  assert.equal(site.seen.slice(0, 3), ['error 1', 'wait 1', 'suspend 0']);
});

test('GpuFailureHistory matches only the same code, and an unknown error only on the next run', () => {
  const repeats = new GpuFailureHistory();
  for (const [outcome, later] of [
    ['lacked-memory', 'lacked-memory'],
    ['failed', undefined],
  ] as const) {
    repeats.ended('train()', outcome);
    assert.equal([repeats.repeatOf('train()'), repeats.repeatOf('size = 8')], [outcome, undefined]);
    repeats.ended('size = 8', 'fine');
    assert.is(repeats.repeatOf('train()'), later);
    repeats.ended('train()', 'fine');
    assert.is(repeats.repeatOf('train()'), undefined);
  }
});

test('mayBeOutOfMemoryError is false for tensor mistakes, and true for failed memory checks', () => {
  const mistakes = [
    "shape '[7, 13]' is invalid for input of size 100",
    'mat1 and mat2 shapes cannot be multiplied (2x3 and 4x5)',
    'Expected all tensors to be on the same device, but found at least two devices',
    'element 0 of tensors does not require grad and does not have a grad_fn',
  ];
  const others = [
    'Free memory on device is less than desired. Lower the batch size',
    'Engine core initialization failed. See root cause above.',
    'OOM when allocating tensor with shape[64,512]',
  ];
  const found = [...mistakes, ...others].filter((text) =>
    mayBeOutOfMemoryError('RuntimeError', text),
  );
  assert.equal(found, others);
  assert.ok(
    mayBeOutOfMemoryError('CalledProcessError', "Command 'train --batch-size 8' returned 1"),
  );
});

test('an allocation beside a training waits for its turn, and the training is suspended', async () => {
  const { site, train, ann, bob } = await server();
  const stop = await train(ann, [load(5_000)]);
  assert.ok(await bob.run([load(200), batch(4_000)]));
  await stop();
  assert.equal(site.seen.slice(0, 2), ['queue 1', 'suspend 0']);
});

test('a cell that waits for user input yields its memory to an allocation at once', async () => {
  const { site, ann } = await server();
  let isAnswered = false;
  const asking = (await site.open({ idlesInCell: true })).run([load(5_000)], () => isAnswered);
  await site.pass(11_000);
  const startedAt = performance.now();
  assert.ok(await ann.run([load(4_000)]));
  assert.ok(performance.now() - startedAt < 5_000);
  isAnswered = true;
  assert.ok(await asking);
});

test('without parking, an allocation waits until the training ends', async () => {
  const { site, train, ann, bob } = await server([8_192], false);
  const stop = await train(ann, [load(5_000)]);
  const cell = bob.run([load(4_000)]);
  await site.pass(1_000_000);
  await stop();
  assert.ok(await cell);
  assert.equal(site.seen, ['queue 1', 'end 0']);
});

test('of two growing cells that cannot both fit, one is parked, or fails without parking', async () => {
  for (const canPark of [true, false]) {
    const { site, ann, bob } = await server([8_192], canPark);
    const cells = [ann, bob].map((each) => each.run([load(3_000), batch(200), batch(3_000)]));
    const outcomes = await Promise.all(cells);
    assert.equal(outcomes.sort(), [canPark, true]);
    assert.is(
      site.seen.some((each) => each.startsWith('suspend')),
      canPark,
    );
  }
});

test('an allocation that no empty GPU could serve fails at once, and disturbs nobody', async () => {
  const { site, train, ann, bob } = await server();
  await train(ann, [load(5_000)]);
  await bob.run([load(200)]);
  const startedAt = performance.now();
  assert.not.ok(await bob.run([load(8_000)]));
  assert.equal([site.seen, performance.now() - startedAt < 1_000], [['error 1'], true]);
});

test("cuDNN's trials of ever smaller workspaces suspend a training once at most", async () => {
  const { site, train, ann, bob } = await server();
  const stop = await train(ann, [load(3_000)]);
  await bob.run([load(200)]);
  const { signal } = new AbortController();
  const trials = [32_000, 16_000, 8_000].map((mb) => bob.devices.makeRoom({ mb, signal }));
  await site.pass(1_000);
  assert.equal(await Promise.all(trials), ['too-large', 'too-large', 'too-large']);
  assert.ok(await bob.run([batch(6_000), batch(3_000), batch(1_000), EMPTY]));
  await stop();
  assert.equal(site.seen, ['queue 1', 'suspend 0']);
});

test('a batch size finder takes one turn, and the training continues', async () => {
  const { site, train, ann, bob } = await server();
  const stop = await train(ann, [load(3_000)]);
  assert.ok(await bob.run([load(200), { to: 'fill' }, EMPTY]));
  await stop();
  assert.equal(site.seen, ['queue 1', 'suspend 0']);
});

test('a new notebook shares with a training rather than take a small or full idle GPU', async () => {
  for (const [gpusMb, idleMb] of [
    [[2_048, 24_576], 0],
    [[4_096, 4_096], 1_900],
  ] as const) {
    const { site, train, ann, bob } = await server([...gpusMb]);
    await train(ann, [load(100)]);
    if (idleMb > 0) await (await site.open()).run([load(idleMb)]);
    assert.ok(await bob.run([load(2_000)]));
    assert.equal([bob.process.gpu, site.seen], [ann.process.gpu, []]);
  }
});

test('a host obeys gpu() and giveWay() of a policy, and reports GPU loads to it', async () => {
  let loads: number[] = [];
  const { site, train, ann, bob } = await server([8_192, 8_192], true, {
    ...sharedPolicy,
    name: 'mine',
    gpu(offers) {
      loads = offers[1]!.processes.map((each) => each.load);
      return offers[1];
    },
    giveWay: (a, b) => b.turn - a.turn,
  });
  const stop = await train(ann, [load(2_500)]);
  ann.devices.watch(1, performance.now());
  await site.pass(1_000);
  await stop();
  await bob.run([load(2_500)]);
  await site.pass(2_000);
  assert.ok(await (await site.open()).run([load(3_000)]));
  assert.equal([site.seen, loads[0]], [['park 1'], BUSY_PERCENT / 100]);
});

test('a whole-GPU cell gets the larger GPU, and a notebook that outgrows the small one moves', async () => {
  const { train, ann, bob } = await server([2_048, 24_576]);
  const stop = await train(ann, [load(3_000)], { wholeGpus: true });
  await bob.run([load(100)]);
  await stop();
  const tries = [];
  for (let run = 0; run < 2; run++) tries.push(await bob.run([load(3_000)]));
  assert.equal(tries, [false, true]);
});

test('a sweep adds jobs as they are measured, and only while they fit', async () => {
  for (const [mb, together] of [
    [100, 8],
    [3_000, 4],
  ] as const) {
    const { site } = await server([8_192, 8_192]);
    const jobs: Kernel[] = [];
    while (jobs.length < 9) jobs.push(await site.open({ isScript: true }));
    const running = (): number => jobs.filter(({ phase }) => phase === 'running').length;
    let isOver = false;
    const ended = jobs.map((job) =>
      job.run([load(mb)], () => isOver, { sweep: 'lr' }).finally(() => job.close()),
    );
    await site.pass(5_000);
    assert.is(running(), 2);
    await site.pass(50_000);
    assert.is(running(), together);
    isOver = true;
    assert.ok((await Promise.all(ended)).every(Boolean));
  }
});

test('parameterSweepKey is equal for runs of one program by one user', () => {
  const keyOf = (line: string, id = 'ann'): string =>
    parameterSweepKey({ user: { id, admin: false }, kind: 'command', command: line.split(' ') });
  assert.is(keyOf('python train.py --lr 0.1'), keyOf('python train.py model=vit'));
  assert.is(keyOf('python -m train 0.1 --net a'), keyOf('python -m train 0.02 --net b'));
  assert.is.not(keyOf('python train.py'), keyOf('python test.py'));
  assert.is.not(keyOf('python train.py'), keyOf('python train.py', 'bob'));
});

test.run();
