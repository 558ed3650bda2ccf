import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';

ownCache();
const test = suite('loud cell');
const LOUD = 'lines = 0\nwhile True:\n    lines += 1\n    print("x" * 999)\n    time.sleep(0.001)';

testWithPart(
  test,
  missingKernel,
  'a cell that exceeds maxOutputMb is stopped, and its kernel keeps its variables',
  async () => {
    const system = await System.up([...NO_POOL, '--hosts', '1', '--set', 'maxOutputMb=0.2']);
    let left: unknown[] = [];
    try {
      const { client } = await system.notebook();
      await client.run('import time');
      const { reply, text } = await client.run(LOUD);
      assert.is(reply['ename'], 'KeyboardInterrupt');
      assert.match(
        text,
        /NotebookOS: this cell is interrupted: cells may not put out more than 0.2 MB/,
      );
      const { text: kept } = await client.run('print(lines >= 200)');
      assert.is(kept, 'True\n');
    } finally {
      left = await system.stop();
    }
    assert.equal(left, [], 'left behind');
  },
);

test.run();
