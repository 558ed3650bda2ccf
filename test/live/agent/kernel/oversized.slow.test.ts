import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { replaceIfOversized } from '../../../../live/agent/kernel/connection/oversized-messages.ts';
import { KernelFactory } from '../../../../live/agent/kernel/kernel-factory.ts';
import { KERNEL_LIMITS } from '../../../../live/agent/kernel/limits.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import { ownCache } from '../../../support/own-cache.ts';
import { testWithPart } from '../../../support/skip.ts';
import { TOOLS } from '../../../system/security/hostile-cells.ts';
import { contentOf, MISSING_PYTHON, quietHost, TestKernel } from './kernel-kit.ts';

ownCache();

const SIZES = { outputBytes: 2e6, recordBytes: 2e6, frameBytes: 8e6, outputBuffers: 10 };
const limits = { ...KERNEL_LIMITS, ...SIZES, idleMs: 2_000 };

function kernelTest(
  name: string,
  body: (kernel: TestKernel) => Promise<void>,
  isolates = false,
): void {
  testWithPart(test, MISSING_PYTHON, name, async () => {
    const host = quietHost('');
    const place = { ...host.place, isolates: () => isolates };
    const kernel = new TestKernel({}, {}, '', new KernelFactory({ ...host, place, limits }));
    try {
      await kernel.runtime.start();
      await body(kernel);
    } finally {
      await kernel.stop();
    }
  });
}

kernelTest('the helper leaves a huge output out, and later outputs arrive', async (kernel) => {
  await kernel.run(`import warnings; warnings.simplefilter('ignore')
from ipykernel.comm import Comm
for buffers in [bytes(9_000_000)], [b'x'] * 11: Comm(target_name='x', buffers=buffers)
print('next')`);
  assert.match(kernel.printed(), /^.* 9\.0 MB was left out.*\n.* 11 buffers was left.*\nnext\n$/);
});

kernelTest('the agent holds the limits when a cell goes around the helper', async (kernel) => {
  const publish = (buffers: string) =>
    kernel.run(
      `exec(${JSON.stringify(`${TOOLS}
publish(header('comm_msg'), parent, {}, {}, after=${buffers})`)}, {})`,
    );
  await publish('[bytes(3_000_000)]');
  await publish("[b'x'] * 10_001");
  const { reply } = await publish('[bytes(9_000_000)]');
  assert.is(contentOf(reply)['status'], 'ok');
  await kernel.run("print('next')");
  assert.match(kernel.printed(), /^.* 3\.0 MB .*\n.* 10001 buffers .*\n.* were lost .*\nnext\n$/);
});

kernelTest(
  "a container's message of endless frames or bytes never reaches the agent",
  async (kernel) => {
    for (const buffers of ['[bytes(1_500_000)]', "[b''] * 60_000", '[bytes(3_000_000)] * 3']) {
      const code = `${TOOLS}\npublish(header('comm_msg'), parent, {}, {}, after=${buffers})`;
      await kernel.run(`exec(${JSON.stringify(code)}, {})`);
    }
    await kernel.run("print('next')");
    assert.match(kernel.printed(), /^(.* were lost .*\n){2}next\n$/);
  },
  true,
);

kernelTest('a huge error costs no variable, and a huge answer becomes an error', async (kernel) => {
  const { delta } = await kernel.run(`class Long:
    def getdoc(self): return 'x' * 3_000_000
long = Long()
raise ValueError('x' * 1_500_000)`);
  assert.ok(delta?.units.some(({ names }) => names.includes('long')));
  const answer = await kernel.ask('inspect_request', { code: 'long', cursor_pos: 4 });
  assert.is(answer['ename'], 'ReplyTooLarge');
});

test('a huge prompt still asks for input; a message with huge headers is refused', () => {
  const [header, huge] = [newHeader('input_request', 'kernel'), { prompt: 'x'.repeat(3e6) }];
  const asked = replaceIfOversized('stdin', buildMessage({ header, content: huge }), limits)!;
  assert.match(String(contentOf(asked)['prompt']), 'a prompt of 3.0 MB was left out');
  assert.is(replaceIfOversized('iopub', buildMessage({ header, parent: huge }), limits), undefined);
});

test.run();
