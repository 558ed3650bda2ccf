import { mock } from 'node:test';
import { setImmediate as yieldToLoop } from 'node:timers/promises';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import { HelperGpuClient } from '../../../../live/agent/kernel/kernel-gpu-operations.ts';

test.before.each(() => mock.timers.enable({ apis: ['setTimeout'] }));
test.after.each(() => mock.timers.reset());

/** A process with a save that lasts until `finish` is called. */
class SavingProcess {
  isGilHeld = false;
  outcome = 'waiting';
  finish = () => {};
  readonly cuda = new HelperGpuClient({
    ask: async () => {
      if (this.isGilHeld) throw new NbosError('kernel-timeout', 'no answer');
      return { state: 'done' };
    },
    checkpoint: async () => ({ state: 'done', parked: [1] }),
    runningCell: () => undefined,
    isRunnable: () => false,
    isWaitingForRoom: () => false,
  });

  async save() {
    const work = () =>
      new Promise<string>((resolve) => {
        this.finish = () => resolve('saved');
      });
    this.outcome = await this.cuda.unlessBlocked(work, () => 'blocked');
  }

  async outcomeAfterMinute() {
    for (let second = 0; second < 60; second++) {
      mock.timers.tick(1_000);
      await yieldToLoop();
    }
    return this.outcome;
  }
}

for (const wasParked of [false, true])
  test(`a save ends if ${wasParked ? 'a second' : 'the first'} parking blocks it`, async () => {
    const kernel = new SavingProcess();
    if (wasParked) await kernel.cuda.park(1_000);
    void kernel.save();
    await kernel.cuda.restore({ devices: [0] }, [], 1_000);
    assert.is(await kernel.outcomeAfterMinute(), 'waiting');
    await kernel.cuda.park(1_000);
    kernel.isGilHeld = true;
    assert.is(await kernel.outcomeAfterMinute(), 'blocked');
  });

test('a long save goes on while its process is on the GPU, or parked and answering', async () => {
  const kernel = new SavingProcess();
  kernel.isGilHeld = true;
  void kernel.save();
  assert.is(await kernel.outcomeAfterMinute(), 'waiting');
  kernel.isGilHeld = false;
  await kernel.cuda.park(1_000);
  assert.is(await kernel.outcomeAfterMinute(), 'waiting');
  kernel.finish();
  assert.is(await kernel.outcomeAfterMinute(), 'saved');
});

for (const isRunnable of [true, false])
  test(`after a late ping, a ${isRunnable ? 'starved process needs no' : 'sleeping process needs a'} GPU`, async () => {
    const cuda = new HelperGpuClient({
      ask: async (_, type) => {
        if (type === 'nbos_ping_request') throw new NbosError('kernel-timeout', 'no answer');
        return { state: 'done', cards: 0 };
      },
      checkpoint: async () => ({ state: 'done', parked: [1] }),
      runningCell: () => undefined,
      isRunnable: () => isRunnable,
      isWaitingForRoom: () => false,
    });
    await cuda.park(1_000);
    assert.is((await cuda.needs('!ls', true)).gpus, isRunnable ? 0 : 1);
  });

test.run();
