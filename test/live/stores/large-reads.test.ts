import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { Agent, createServer, get, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { largeReads } from '../../../live/stores/large-reads.ts';

const MIB = 2 ** 20;

test('downloads that share a read buffer stay intact, and wait for slow readers', async () => {
  const bodies = [0, 1, 2].map(() => randomBytes(12 * MIB));
  const server = createServer(({ url }, response) => response.end(bodies[Number(url!.slice(1))]));
  server.keepAliveTimeout = 0;
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const agent = new Agent({ keepAlive: true, maxSockets: 2, ...largeReads() });
  const download = async (body: Buffer, at: number): Promise<void> => {
    const request = get(`http://127.0.0.1:${port}/${at}`, { agent });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    const pieces: Buffer[] = [];
    for await (const piece of response) if (pieces.push(piece) < 4) await sleep(20);
    assert.ok(Buffer.concat(pieces).equals(body));
    // A piece holds all that was buffered while the reader slept.
    assert.ok(pieces.every(({ length }) => length <= 3 * MIB));
  };
  try {
    await Promise.all(bodies.map(download));
  } finally {
    agent.destroy();
    server.close();
  }
});

test.run();
