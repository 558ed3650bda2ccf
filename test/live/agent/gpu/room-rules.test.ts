import * as assert from 'uvu/assert';
import { UNALLOCATABLE_GPU_MB } from '../../../../core/gpus/memory-booking.ts';
import { GpuMemoryMeter } from '../../../../live/agent/gpu/ledger/gpu-meter.ts';
import { HostGpuLedger } from '../../../../live/agent/gpu/ledger/host-gpu-ledger.ts';
import { freeMemoryForAllocation } from '../../../../live/agent/gpu/ledger/make-room.ts';
import { SharedGpuArbiter } from '../../../../live/agent/gpu/ledger/shared-gpu-arbiter.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';

const test = virtualSuite('who may have the room on a shared GPU');
const GPU_MB = 8_000;
const claimOf = (needMb: number) => ({ needMb, spareMb: 0 });
const asking = (needMb: number) => ({ shared: true, vramMb: 0, claim: claimOf(needMb) });
const pass = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** One GPU, with idle processes of these sizes. */
function host(sizesMb: Record<string, number>) {
  const gpus = new HostGpuLedger(1, { memoryMb: [GPU_MB], contextMb: 0, parkedMb: 90_000 });
  const meter = new GpuMemoryMeter([GPU_MB]);
  const heldMb = new Map(Object.entries(sizesMb));
  const read = async (): Promise<void> => {
    const freeMb = [...heldMb.values()].reduce((left, mb) => left - mb, GPU_MB);
    meter.record([{ heldMb: new Map(heldMb), foreignMb: 0, freeMb, isExclusive: false }]);
    gpus.measured(meter.gpus());
    for (const kernel of heldMb.keys()) {
      gpus.bind(kernel, [0]);
      gpus.describe(kernel, { heldMb: meter.observe(kernel), canPark: true });
    }
  };
  const park = (kernel: string): Promise<void> => {
    heldMb.delete(kernel);
    gpus.parked(kernel);
    return read();
  };
  void read();
  return { gpus, meter, shared: new SharedGpuArbiter(gpus, meter), heldMb, read, park };
}

test('the room for a failed allocation is booked until the allocation is repeated', async () => {
  const { gpus, meter, read, park } = host({ ann: 1_000, idle: 6_000 });
  assert.equal(gpus.take('ann', 1, [0], asking(0)), [0]);
  const allocation = { mb: 5_000, extraMb: 0, signal: new AbortController().signal };
  const room = freeMemoryForAllocation({ gpus, meter, read, announce() {} }, 'ann', allocation);
  await pass(10);
  assert.is(gpus.requests.wayOut('idle'), 'park');
  await park('idle');
  assert.is(gpus.take('bob', 1, [0], asking(5_000)), 'busy');
  assert.is(await room, 'made');
});

test("an allocation is not refused by a reading from before a neighbour's cache was emptied", async () => {
  const { gpus, meter, heldMb, read } = host({ ann: 1_000, stuck: 6_000 });
  const isStuck = { canPark: false, canRestart: false };
  gpus.take('ann', 1, [0], asking(0));
  let readings = 0;
  const slowRead = async (): Promise<void> => {
    await read();
    gpus.describe('stuck', { ...isStuck, cacheMb: ++readings === 1 ? 5_000 : 0 });
    // The cache is emptied while the second reading is on its way.
    if (readings === 2) heldMb.set('stuck', 1_000);
  };
  const parts = { gpus, meter, read: slowRead, announce() {} };
  const allocation = { mb: 5_000, extraMb: 0, signal: new AbortController().signal };
  assert.is(await freeMemoryForAllocation(parts, 'ann', allocation), 'made');
  assert.is(await freeMemoryForAllocation(parts, 'ann', { ...allocation, mb: 6_500 }), 'refused');
});

test('a restore waits while a neighbour grows, and a new process waits for a restore', async () => {
  const { gpus, shared, heldMb, read, park } = host({ ann: 1_000, bob: 2_000 });
  await park('bob');
  await pass(10_000);
  gpus.take('ann', 1, [0], asking(0));
  assert.is(shared.mustWait('bob', 0, claimOf(2_000)), false);
  heldMb.set('ann', 2_000);
  await read();
  assert.is(shared.mustWait('bob', 0, claimOf(2_000)), true);
  await pass(10_000);
  assert.is(shared.mustWait('bob', 0, claimOf(2_000)), false);

  gpus.take('bob', 1, [0], asking(2_000));
  assert.is(shared.mustWait('cy', 0, claimOf(256)), true);
  gpus.restored('bob', [0]);
  assert.is(shared.mustWait('cy', 0, claimOf(256)), false);
});

test('a restore needs a margin for the memory that a GPU never gives out', async () => {
  for (const [spareMb, way] of [
    [UNALLOCATABLE_GPU_MB - 1, 'park'],
    [UNALLOCATABLE_GPU_MB, undefined],
  ] as const) {
    const { gpus, heldMb, read, park } = host({ bob: 3_000 });
    await park('bob');
    heldMb.set('idle', GPU_MB - 3_000 - spareMb);
    await read();
    gpus.take('bob', 1, [0], asking(3_000));
    assert.is(gpus.requests.wayOut('idle'), way);
  }
});

test.run();
