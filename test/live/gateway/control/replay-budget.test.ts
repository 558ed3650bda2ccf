import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { ReplayBudget } from '../../../../live/gateway/control/delivery/message-buffer-budget.ts';
import { ReplayBuffer } from '../../../../live/gateway/control/kernels/replay-buffer.ts';
import { GATEWAY_LIMITS } from '../../../../live/gateway/limits.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';

const MAX_BYTES = 2_000_000;

function say(buffer: ReplayBuffer, budget: ReplayBudget, text: string): void {
  const message = buildMessage({ header: newHeader('stream', 's'), content: { text } });
  budget.add(buffer, { channel: 'iopub', message, cell: 1, known: false, to: '' });
}

test('ReplayBudget bounds the output of all kernels together, and drops the oldest first', () => {
  const budget = new ReplayBudget({ ...GATEWAY_LIMITS, replayBytes: MAX_BYTES });
  const quiet = new ReplayBuffer();
  say(quiet, budget, 'first');
  const talkers = Array.from({ length: 20 }, () => new ReplayBuffer());
  const all = (): number => talkers.reduce((sum, { bytes }) => sum + bytes, quiet.bytes);
  const text = 'x'.repeat(1_000);
  for (let round = 0; round < 500; round++) {
    for (const talker of talkers) say(talker, budget, text);
    assert.ok(all() <= MAX_BYTES, `${all()} bytes`);
  }
  assert.is(quiet.bytes, 0);
  assert.ok(all() > MAX_BYTES / 2);
  for (const talker of talkers) assert.ok(talker.bytes > 0, 'each keeps what it said last');
});

test('ReplayBudget frees the memory of dropped output at once', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const held = async (): Promise<number> => {
    // What is found in one turn is freed by the next.
    for (let round = 0; round < 3; round++) {
      collect();
      await new Promise((next) => setImmediate(next));
    }
    return process.memoryUsage().arrayBuffers;
  };
  const before = await held();
  const buffer = new ReplayBuffer();
  const budget = new ReplayBudget({ ...GATEWAY_LIMITS, replayBytes: MAX_BYTES });
  for (let image = 0; image < 200; image++) say(buffer, budget, 'x'.repeat(500_000));
  const now = (await held()) - before;
  assert.ok(now <= 2 * MAX_BYTES, `${now} bytes are held`);
});

test('ReplayBudget.forget frees the share of a deleted kernel', () => {
  const budget = new ReplayBudget({ ...GATEWAY_LIMITS, replayBytes: MAX_BYTES });
  const text = 'x'.repeat(100_000);
  const gone = new ReplayBuffer();
  for (let line = 0; line < 15; line++) say(gone, budget, text);
  budget.forget(gone);
  const other = new ReplayBuffer();
  for (let line = 0; line < 15; line++) say(other, budget, text);
  assert.ok(other.bytes > 1_400_000, `${other.bytes} bytes`);
});

test.run();
