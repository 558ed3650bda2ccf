import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';

ownCache();
const test = suite('values of clients');

testWithPart(
  test,
  missingKernel,
  'KERNEL_* values with shell signs are text, and run nothing',
  async () => {
    const system = await System.up([...NO_POOL, '--hosts', '1']);
    const mark = join(system.data, 'made-by-a-shell');
    const signs = `$(touch ${mark}); \`touch ${mark}\` | touch ${mark} & "' > ${mark}\n\\`;
    let left: unknown[] = [];
    try {
      const { client } = await system.notebook({
        KERNEL_GPUS: '0',
        KERNEL_USERNAME: signs,
        KERNEL_NOTE: signs,
        KERNEL_WORKING_DIR: `../../$(touch ${mark})`,
      });
      // Its notebook is told that there is no such folder.
      assert.match((await client.run('pass')).text, /This kernel works in/);
      const { text } = await client.run('import os; print(ascii(os.environ["KERNEL_NOTE"]))');
      assert.is(text.trim().slice(1, -1).replaceAll("\\'", "'"), escaped(signs));
      assert.not.ok(existsSync(mark));
      const refused = await system.fetch('/api/kernels', {
        method: 'POST',
        body: JSON.stringify({ env: { KERNEL_GPUS: '$(nproc)' } }),
      });
      assert.is(refused.status, 400);
      assert.match(await refused.text(), /KERNEL_GPUS.*Give a number of GPUs/);
    } finally {
      left = await system.stop();
    }
    assert.equal(left, [], 'left behind');
  },
);

/** As Python's `ascii` writes it. */
function escaped(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
}

test.run();
