import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { KernelRuntime } from '../../../live/agent/kernel/runtime.ts';
import { LoadStallDetector } from '../../../live/agent/supervisor/load-stall-detector.ts';
import { PendingRequests } from '../../../util/async/pending-requests.ts';
import { finishesWithin } from '../../../util/async/with-timeout.ts';

test('PendingRequests does not time out an answer that is read right after a stall', async () => {
  const questions = new PendingRequests<string, void>();
  const answered = finishesWithin(
    questions.expect('kernel', 1, 100, () => new Error('late')),
    100,
  );
  setTimeout(() => questions.take('kernel', 1)?.resolve(), 500);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_200);
  assert.ok(await answered);
});

test("the agent's stall does not count against a process that loads variables", () => {
  let now = 0;
  const watch = new LoadStallDetector({} as KernelRuntime, 60_000, () => now);
  now = 100_000;
  watch.tick(false);
  assert.not(watch.isStalled);
  for (; now <= 160_000; now += 500) watch.tick(false);
  assert.ok(watch.isStalled);
});

test.run();
