import { setImmediate as settled } from 'node:timers/promises';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { StandbyStartQueue } from '../../../../live/agent/kernel/standby-start-queue.ts';

function queued(startQueue: StandbyStartQueue) {
  const start = { hurry: new AbortController(), hasBegun: false, fail: () => {} };
  const work = (): Promise<void> =>
    new Promise((_, reject) => Object.assign(start, { hasBegun: true, fail: reject }));
  startQueue.run(start.hurry.signal, work).catch(() => undefined);
  return start;
}

test('standbys start two at a time and in order, but at once when a cell waits', async () => {
  const startQueue = new StandbyStartQueue({ standbysAtOnce: 2, standbyTurnMs: 60_000 });
  const starts = Array.from({ length: 5 }, () => queued(startQueue));
  const begun = async (): Promise<string> => {
    await settled();
    return starts.map(({ hasBegun }) => Number(hasBegun)).join('');
  };
  assert.is(await begun(), '11000');
  starts[4]!.hurry.abort();
  assert.is(await begun(), '11001');
  starts[0]!.fail();
  assert.is(await begun(), '11001');
  starts[1]!.fail();
  assert.is(await begun(), '11101');
  starts[2]!.fail();
  assert.is(await begun(), '11111');
  for (const { fail } of starts) fail();
});

test('a start that hangs passes its turn on', async () => {
  const startQueue = new StandbyStartQueue({ standbysAtOnce: 1, standbyTurnMs: 1 });
  const hanging = queued(startQueue);
  await startQueue.run(new AbortController().signal, async () => assert.ok(hanging.hasBegun));
});

test.run();
