import { once } from 'node:events';
import { createServer } from 'node:net';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { GATEWAY_RECONNECT_MS } from '../../../cli/live/kernelspec/actions.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { RemoteKernel } from '../../../live/client/remote-kernel.ts';
import { statusMessage } from '../../../live/gateway/control/delivery/jupyter-replies.ts';
import { buildMessage, newHeader } from '../../../live/protocol/jupyter/headers.ts';
import { parseHeader, parseObject } from '../../../live/protocol/jupyter/json-fields.ts';
import { eventually } from '../protocol/wire/eventually.ts';
import { echo, FakeGateway, TOKEN } from './fake-gateway.ts';

const HOUR_MS = 3_600_000;

test('a kernel of an open notebook is not given up after an hour without its gateway', async () => {
  const gateway = await FakeGateway.start();
  const { url } = gateway;
  const client = new AdminClient({ url, token: TOKEN });
  const wanted = { env: {} };
  const lost: string[] = [];
  const notebook = await RemoteKernel.create(client, {
    ...wanted,
    awayMs: GATEWAY_RECONNECT_MS,
    onLost: () => lost.push('notebook'),
  });
  const other = await RemoteKernel.create(client, { ...wanted, onLost: () => lost.push('other') });
  await gateway.stop();
  let tries = 0;
  const closed = createServer((socket) => {
    tries++;
    socket.destroy();
  });
  await once(closed.listen(Number(new URL(url).port), '127.0.0.1'), 'listening');
  const clock = performance.now.bind(performance);
  try {
    await eventually(() => tries >= 4);
    performance.now = () => clock() + HOUR_MS;
    await eventually(() => lost.length > 0);
    const before = tries;
    await eventually(() => tries > before);
    assert.equal(lost, ['other']);
  } finally {
    performance.now = clock;
    await Promise.all([notebook, other].map((each) => each.close().catch(() => undefined)));
    closed.close();
  }
});

test('a cell that a gateway did not answer before it ended is sent again, others are not', async () => {
  const gateway = await FakeGateway.start();
  const client = new AdminClient({ url: gateway.url, token: TOKEN });
  const replies: string[] = [];
  const kernel = await RemoteKernel.create(client, {
    env: {},
    onMessage: (channel, message) => {
      if (channel === 'shell') replies.push(parseHeader(message.parent)!.msg_id);
    },
  });
  const run = (code: string): void =>
    kernel.send(
      'shell',
      buildMessage({ header: newHeader('execute_request', 'me'), content: { code } }),
    );
  const seen: string[] = [];
  let endsAt = 'b';
  gateway.respond = (channel, message, send) => {
    const code = String(parseObject(message.content)!['code']);
    seen.push(code);
    if (code !== endsAt) return echo(channel, message, send);
    endsAt = '';
    for (const socket of gateway.sockets) socket.terminate();
  };
  try {
    run('a');
    await eventually(() => replies.length === 1);
    run('b');
    await eventually(() => replies.length === 2);
    run('c');
    await eventually(() => replies.length === 3);
    assert.equal(seen, ['a', 'b', 'b', 'c']);
    assert.is(new Set(replies).size, 3);
  } finally {
    await kernel.close().catch(() => undefined);
    await gateway.stop();
  }
});

test('a cell that is sent again names the cell behind which it was queued', async () => {
  const gateway = await FakeGateway.start();
  const client = new AdminClient({ url: gateway.url, token: TOKEN });
  const kernel = await RemoteKernel.create(client, { env: {} });
  const headers = [1, 2].map(() => newHeader('execute_request', 'me'));
  const seen: unknown[] = [];
  gateway.respond = (_channel, { metadata }) => void seen.push(parseObject(metadata)!['nbos']);
  try {
    for (const header of headers)
      kernel.send('shell', buildMessage({ header, metadata: { nbos: { gpus: 1 } } }));
    await eventually(() => seen.length === 2);
    for (const socket of gateway.sockets) socket.terminate();
    await eventually(() => seen.length === 4);
    assert.equal(seen.slice(2), [{ gpus: 1 }, { gpus: 1, behind: headers[0]!.msg_id }]);
  } finally {
    await kernel.close().catch(() => undefined);
    await gateway.stop();
  }
});

test('messages that a gateway repeats after a reconnect are passed on once', async () => {
  const gateway = await FakeGateway.start();
  const client = new AdminClient({ url: gateway.url, token: TOKEN });
  const types: string[] = [];
  const kernel = await RemoteKernel.create(client, {
    env: {},
    onMessage: (_channel, _message, header) => types.push(header.msg_type),
  });
  const request = buildMessage({ header: newHeader('execute_request', 'me') });
  const answer = (type: string) =>
    buildMessage({ header: newHeader(type, 'k'), parent: request.header });
  const [output, prompt] = [answer('stream'), answer('input_request')];
  gateway.respond = (_channel, _message, send) => {
    send('iopub', output);
    send('stdin', prompt);
    if (types.length === 0) return;
    for (const _ of [1, 2]) {
      send('iopub', answer('error'));
      send('shell', answer('execute_reply'));
      send('iopub', statusMessage('k', 'idle', request.header));
      send('iopub', statusMessage('k', 'busy', request.header));
    }
    send('iopub', answer('last'));
  };
  try {
    kernel.send('shell', request);
    await eventually(() => types.length === 2);
    for (const socket of gateway.sockets) socket.terminate();
    await eventually(() => types.includes('last'));
    assert.equal(types, ['stream', 'input_request', 'error', 'execute_reply', 'status', 'last']);
  } finally {
    await kernel.close().catch(() => undefined);
    await gateway.stop();
  }
});

test('an interrupt during an outage is sent after the reconnect', async () => {
  const gateway = await FakeGateway.start();
  const client = new AdminClient({ url: gateway.url, token: TOKEN });
  const kernel = await RemoteKernel.create(client, { env: {} });
  gateway.respond = () => undefined;
  // The kernel calls this as soon as it has lost its connection.
  const disconnected = new Promise<void>((resolve) => {
    client.switchGateway = resolve;
  });
  try {
    kernel.send('shell', buildMessage({ header: newHeader('execute_request', 'me') }));
    for (const socket of gateway.sockets) socket.terminate();
    await disconnected;
    await kernel.interrupt();
    assert.is(gateway.interrupts, 0);
    await eventually(() => gateway.interrupts === 1);
  } finally {
    await kernel.close().catch(() => undefined);
    await gateway.stop();
  }
});

test.run();
