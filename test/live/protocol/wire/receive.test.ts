import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { LINK_SLICE_MS, runReceiveLoop } from '../../../../live/protocol/wire/receive-loop.ts';

/** Turns of the loop for 200 messages of 1 ms each, on a pretended clock. */
async function iterationsFor(otherWorkMs: number, maxSliceMs?: number): Promise<number> {
  const { now } = performance;
  let [clockMs, iterations] = [0, 0];
  performance.now = () => clockMs;
  let next = setImmediate(function iterate() {
    clockMs += otherWorkMs;
    iterations++;
    next = setImmediate(iterate);
  });
  async function* socket(): AsyncGenerator<Buffer[]> {
    for (let message = 0; message < 200; message++) yield [];
  }
  const take = (): void => void clockMs++;
  await runReceiveLoop(socket(), take, pino({ level: 'silent' }), () => false, maxSliceMs);
  clearImmediate(next);
  performance.now = now;
  return iterations;
}

test('a link keeps its share of a busy loop, and the socket of one kernel does not', async () => {
  assert.is(await iterationsFor(20, LINK_SLICE_MS), 10);
  assert.is(await iterationsFor(1_000, LINK_SLICE_MS), 4);
  assert.is(await iterationsFor(0, LINK_SLICE_MS), 100);
  assert.is(await iterationsFor(20), 100);
});

test.run();
