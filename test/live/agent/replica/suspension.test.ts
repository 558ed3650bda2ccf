import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { HostGpuLedger } from '../../../../live/agent/gpu/ledger/host-gpu-ledger.ts';
import { DEFAULT_GRACE_PERIOD } from '../../../../live/protocol/log/silent-host-grace.ts';
import { decisionOf, nextEpoch, started } from './driver.ts';
import { startOf, submitOf } from './world.ts';

/** A cell of five seconds that has been suspended after its first. */
async function suspended() {
  const world = await started();
  const host = world.hosts[0]!;
  const cards = { areFree: true };
  Object.assign(host.devices, { reclaim: () => (cards.areFree ? [] : undefined) });
  const replica = host.replica!;
  replica
    .propose([submitOf(0, 'x=1;sleep 5000'), startOf(0, 1, nextEpoch(), 1)])
    .catch(() => undefined);
  await world.run(1_000);
  const answer = await replica.suspend(1, 0);
  assert.ok('devices' in answer && host.python!.paused && replica.position().isSuspended);
  assert.equal(await replica.suspend(1, 0), answer, 'asked again');
  return { world, host, replica, cards };
}

test('a suspended cell stands still until its own GPUs are free', async () => {
  const { world, replica, cards } = await suspended();
  cards.areFree = false;
  const resumed = replica.resume(1);
  await world.run(30_000);
  assert.is(decisionOf(world, 0), undefined);
  assert.is(replica.position().suspendedMs, 30_000, 'in virtual time');
  cards.areFree = true;
  await world.run(10_000, () => decisionOf(world, 0) !== undefined);
  assert.equal([(await resumed).isResumed, decisionOf(world, 0)?.type], [true, 'end']);
  await world.close();
});

test('a cell that finds no room on its shared GPU is handed back, and resumes later', async () => {
  const { world, host, replica, cards } = await suspended();
  const claim = { needMb: 2_000, spareMb: 0 };
  cards.areFree = false;
  const refused = replica.resume(1, claim);
  await world.run(30_000);
  cards.areFree = true;
  await world.run(1_000);
  assert.equal(await refused, { isResumed: false, lacksRoom: true });
  assert.ok(host.python!.paused);
  const resumed = replica.resume(1, claim);
  await world.run(10_000, () => decisionOf(world, 0) !== undefined);
  assert.equal([(await resumed).isResumed, decisionOf(world, 0)?.type], [true, 'end']);
  await world.close();
});

test('a request about another attempt changes nothing', async () => {
  const { world, host, replica } = await suspended();
  assert.equal(
    [await replica.resume(2), await replica.suspend(2, 0)],
    [{ isResumed: false }, { refused: 'busy' }],
  );
  assert.ok(host.python!.paused);
  await world.close();
});

test('a suspended cell resumes by itself when the gateway has been silent for a minute', async () => {
  const { world } = await suspended();
  world.gatewaySilentMs = 59_000;
  assert.not.ok(await world.run(10_000, () => decisionOf(world, 0) !== undefined));
  world.gatewaySilentMs = 61_000;
  assert.ok(await world.run(10_000, () => decisionOf(world, 0) !== undefined));
  await world.close();
});

test('a cell that ends just as an isolated host pauses it leaves no paused process', async () => {
  const world = await started();
  const { python, replica, name } = world.hosts[0]!;
  const signals: string[] = [];
  Object.assign(python!, {
    pause: () => signals.push('pause'),
    resume: () => signals.push('resume'),
  });
  const code = `sleep ${2 * DEFAULT_GRACE_PERIOD.leastMs}`;
  replica!.propose([submitOf(0, code), startOf(0, 1, nextEpoch(), 1)]).catch(() => undefined);
  await world.run(500);
  world.partition(name);
  await world.run(3 * DEFAULT_GRACE_PERIOD.leastMs, () => signals.length === 2);
  assert.equal(signals, ['pause', 'resume']);
  await world.close();
});

test("a host's ledger gives a suspended cell its own GPUs back, and never ends it for memory", () => {
  const gpus = new HostGpuLedger(2, { memoryMb: [], contextMb: 0, parkedMb: 1_000 });
  assert.equal(gpus.take('long', 0, [1]), [1]);
  assert.equal(gpus.suspend('long', 0, 800), [1]);
  assert.equal(gpus.take('quick', 0, [0, 1]), [0, 1]);
  gpus.bind('quick', [0, 1]);
  gpus.describe('quick', { usedMb: 500, canPark: true });
  assert.is(gpus.reclaim('long', 0), undefined);
  gpus.release('quick', 0);
  assert.is(gpus.reclaim('long', 0), undefined);
  assert.equal(gpus.requests.askedBy('long'), [{ kernel: 'quick', way: 'restart' }]);
  gpus.unbind('quick');
  assert.equal(gpus.reclaim('long', 0), [1]);
});

test('a suspended cell needs its leased GPU back, and the one on which a job was seen', () => {
  const gpus = new HostGpuLedger(2, { memoryMb: [], contextMb: 0, parkedMb: 1_000 });
  gpus.take('long', 0, [0]);
  gpus.release('long', 0);
  gpus.take('long', 1, [1]);
  gpus.seen('long', [0]);
  gpus.suspend('long', 1, 100);
  assert.equal(gpus.keptBy('long')?.cards, [1, 0]);
  gpus.take('quick', 0, [1]);
  assert.is(gpus.reclaim('long', 1), undefined);
});

test.run();
