import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PlaceholderKernel } from '../../../../live/client/relay/placeholder-kernel.ts';
import { buildMessage, decodeUtf8, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import type { JupyterMessage } from '../../../../live/protocol/jupyter/message.ts';

test('cells of a kernel without hosts show why, and run later unless interrupted', async () => {
  const seen: string[] = [];
  const pending = new PlaceholderKernel(
    {
      answer: (to, { content }, { msg_type }) =>
        seen.push(`${to} ${msg_type} ${decodeUtf8(content)}`),
    },
    'python',
    'one host is up',
  );
  const news = (): string => seen.splice(0).join('\n');
  const ask = (type: string): JupyterMessage => {
    const message = buildMessage({ header: newHeader(type, 'client') });
    pending.send('shell', message);
    return message;
  };
  ask('kernel_info_request');
  assert.match(news(), /busy.*\nshell kernel_info_reply .*python.*\n.*idle/);
  const other = ask('comm_info_request');
  ask('execute_request');
  assert.match(news(), /^iopub display_data .*waiting: one host is up.*$/);
  await pending.interrupt();
  assert.match(news(), /shell execute_reply .*aborted/);
  const cell = ask('execute_request');
  pending.setReason('two hosts are up');
  assert.match(news(), /update_display_data .*two hosts are up/);
  const forwarded: JupyterMessage[] = [];
  pending.handOver({ send: (_, message) => forwarded.push(message) });
  assert.equal(forwarded, [other, cell]);
});

test('a cell that cannot gain by waiting ends at once, with the reason', () => {
  const seen: string[] = [];
  const answer = (_: unknown, { content }: JupyterMessage) => seen.push(decodeUtf8(content));
  const pending = new PlaceholderKernel({ answer }, 'python', 'wrong token', false);
  pending.send('shell', buildMessage({ header: newHeader('execute_request', 'client') }));
  assert.match(seen.join(), /did not run: wrong token.*aborted.*idle/);
});

test.run();
