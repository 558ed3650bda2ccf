import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { KernelRuntime } from '../../../live/agent/kernel/runtime.ts';
import { LoadWatch } from '../../../live/agent/supervisor/load-watch.ts';
import { OpenQuestions } from '../../../live/async/open-questions.ts';
import { isOverWithin } from '../../../live/async/within.ts';

test('an answer that is read just after a stall is in time', async () => {
  const questions = new OpenQuestions<string, void>();
  const answered = isOverWithin(
    questions.expect('kernel', 1, 100, () => new Error('late')),
    100,
  );
  setTimeout(() => questions.take('kernel', 1)?.resolve(), 500);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_200);
  assert.ok(await answered);
});

test("the agent's stall does not count against a process that loads variables", () => {
  let now = 0;
  const watch = new LoadWatch({} as KernelRuntime, 60_000, () => now);
  now = 100_000;
  watch.tick(false);
  assert.not(watch.isStalled);
  for (; now <= 160_000; now += 500) watch.tick(false);
  assert.ok(watch.isStalled);
});

test.run();
