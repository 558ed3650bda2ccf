import { once } from 'node:events';
import { truncate, writeFile } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WebSocket } from 'ws';
import type { HttpLimits } from '../../../live/gateway/http/limits.ts';
import { type Served, served } from '../../live/gateway/server/http-server.ts';
import { eventually } from '../../live/protocol/wire/eventually.ts';

/** Ann sends small requests that have the gateway hold large files. */
const test = suite('files in memory');
const MIB = 1024 * 1024;
let http: Served;
let token: string;
const open: Socket[] = [];

async function start(limits: Partial<HttpLimits> = {}): Promise<void> {
  http = await served({ limits });
  token = (await http.users.add('ann', false)).token;
  assert.is((await read('')).status, 200);
  await writeFile(join(http.folder, 'ann', 'large'), Buffer.alloc(16 * MIB, 'x'));
  await writeFile(join(http.folder, 'ann', 'small'), 'x');
}
test.after.each(async () => {
  for (const socket of open.splice(0)) socket.destroy();
  await http.stop();
});

const read = (path: string) =>
  http.ask(`/api/contents/${path}`, { headers: { authorization: `token ${token}` } });

/** Asks for the large file, and reads no more than the first bytes of the answer. */
function askAndStall(): Promise<void> {
  const socket = connect(http.server.port, '127.0.0.1');
  open.push(socket);
  socket.on('error', () => undefined);
  const head = 'GET /api/contents/ann/large HTTP/1.1\r\nhost: 127.0.0.1\r\n';
  socket.write(`${head}authorization: token ${token}\r\n\r\n`);
  return new Promise((resolve) => {
    socket.once('data', () => {
      socket.pause();
      resolve();
    });
  });
}

test('stalled downloads beyond filesAtOnce get their user a 429, and do not block others', async () => {
  await start({ filesAtOnce: 2, filesWaiting: 0 });
  await Promise.all([askAndStall(), askAndStall()]);
  assert.is((await read('ann/small')).status, 429);
  assert.is((await http.ask('/api/contents/ann/small')).status, 200, 'others do not wait');
  open[0]!.destroy();
  let status = 429;
  while (status === 429) status = (await read('ann/small')).status;
  assert.is(status, 200);
});

test('a stalled download times out, so that the next request of its user is served', async () => {
  await start({ filesAtOnce: 1, stalledMs: 200 });
  await Promise.all([askAndStall(), askAndStall(), askAndStall()]);
  assert.is((await read('ann/small')).status, 200);
});

/** Resolves when the gateway has read all that was sent, or the connection has ended. */
function pinged(ws: WebSocket): Promise<void> {
  return new Promise((resolve) => {
    if (ws.readyState !== WebSocket.OPEN) return resolve();
    const done = (): void => {
      ws.off('pong', done).off('close', done);
      resolve();
    };
    ws.on('pong', done).on('close', done).ping();
  });
}

test("unfinished requests and messages share their user's limit", async () => {
  await start({ receivingBytes: MIB, contentsBytes: MIB, messageBytes: MIB / 2 });
  const headers = { authorization: `token ${token}` };
  const post = (name: string, who = headers) =>
    http.ask('/api/kernels', { method: 'POST', headers: who, body: JSON.stringify({ x: name }) });
  const { id } = await (await post('')).json();
  const url = `${http.server.url.replace('http', 'ws')}/api/kernels/${id}/channels`;
  const unfinished = async (): Promise<WebSocket> => {
    const ws = new WebSocket(url, { headers }).on('error', () => undefined);
    await once(ws, 'open');
    ws.send(Buffer.alloc(0.4 * MIB), { fin: false });
    await pinged(ws);
    return ws;
  };
  const [first, second] = [await unfinished(), await unfinished()];
  // Pings that arrive together with the bytes that exceed the limit must not end their connections.
  const third = new WebSocket(url, { headers }).on('error', () => undefined);
  await once(third, 'open');
  while (third.readyState === WebSocket.OPEN) {
    third.send(Buffer.alloc(0.03 * MIB), { fin: false });
    await Promise.all([first, second].map(pinged));
  }
  await Promise.all([first, second].map(pinged));
  assert.equal([first.readyState, second.readyState], [WebSocket.OPEN, WebSocket.OPEN]);
  const large = 'x'.repeat(0.3 * MIB);
  // The gateway closes the connection, which the client may notice before the answer.
  const statusOf = (answer: Promise<{ status: number }>) =>
    answer.then(
      ({ status }) => status,
      () => 429,
    );
  assert.is(await statusOf(post(large)), 429);
  assert.is((await post('small')).status, 201);
  assert.is((await post(large, { authorization: `token ${http.token}` })).status, 201, 'others');
  for (const ws of [first, second]) ws.terminate();
  await eventually(async () => (await statusOf(post(large))) === 201);
});

test('a file of control characters is served as base64, not as six times larger JSON text', async () => {
  await start();
  await truncate(join(http.folder, 'ann', 'small'), 4 * MIB);
  const { format, content } = await (await read('ann/small')).json();
  assert.is(format, 'base64');
  assert.ok(content.length < 6 * MIB);
  assert.is((await read('ann/small?format=text')).status, 400);
});

test.run();
