import { PassThrough } from 'node:stream';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PortForwards } from '../../../live/agent/port-forwards.ts';

test('a forwarded connection serves only the kernel for which it was opened', async () => {
  const echo = new PassThrough();
  echo.write('\nhello');
  const forwards = new PortForwards(async () => ({
    input: echo,
    output: echo[Symbol.asyncIterator](),
    close: () => void echo.destroy(),
  }));
  try {
    const { connection = '' } = await forwards.perform('own', { step: 'open', port: 6006 });
    for (const step of ['read', 'write', 'end', 'close'] as const) {
      const answer = forwards.perform('other', { step, connection, data: btoa('foreign') });
      assert.is(await answer.catch(({ code }) => code), 'request-refused', step);
    }
    await forwards.perform('own', { step: 'write', connection, data: btoa('again') });
    for (const text of ['hello', 'again'])
      assert.is((await forwards.perform('own', { step: 'read', connection })).data, btoa(text));
  } finally {
    forwards.close();
  }
});

test.run();
