import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Router } from 'zeromq';
import { newKeyPair } from '../../../../live/protocol/keys/keys.ts';
import { findFreePort } from '../../../../live/protocol/wire/free-port.ts';
import { LinkClient } from '../../../../live/protocol/wire/link-client.ts';
import { agentMessageValidator } from '../../../../live/protocol/wire/message-fields.ts';
import { testWithPart } from '../../../support/skip.ts';
import { missingPython } from '../../../system/e2e/parts.ts';

const test = suite('silent-address');

/** Listens and takes nobody: after two connections nothing that arrives is answered. */
const SILENT = `
import socket, sys, time
server = socket.socket()
server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
server.bind(('127.0.0.1', int(sys.argv[1])))
server.listen(0)
others = [socket.socket() for _ in range(3)]
for other in others:
    other.setblocking(False)
    other.connect_ex(server.getsockname())
print('silent', flush=True)
time.sleep(60)
`;

async function silence(port: number): Promise<ChildProcess> {
  const child = spawn('python3', ['-c', SILENT, String(port)], { stdio: ['ignore', 'pipe', 2] });
  await once(child.stdout!, 'data');
  return child;
}

/** Linux itself tries again 1, 2, 3, 4, 5, 7, 11 and 19 s after the first attempt. */
const SILENT_MS = 11_500;
const NEXT_ATTEMPT_MS = 19_000 - SILENT_MS;

const missing = process.platform === 'linux' ? missingPython : 'only Linux is silent like that';
testWithPart(
  test,
  missing,
  'LinkClient connects soon after a silent address starts to answer',
  async () => {
    const port = await findFreePort();
    const endpoint = `tcp://127.0.0.1:${port}`;
    const silent = await silence(port);
    const server = { ...newKeyPair(), socket: new Router() };
    let up = 0;
    const client = new LinkClient({
      endpoint,
      serverKey: server.publicKey,
      keys: newKeyPair(),
      words: agentMessageValidator,
      log: pino({ level: 'silent' }),
      hello: () => ({ t: 'hello' }),
      onUp: () => (up = performance.now()),
      onDown: () => undefined,
      onMessage: () => undefined,
    });
    try {
      await sleep(SILENT_MS);
      assert.is(up, 0);
      silent.kill('SIGKILL');
      await once(silent, 'exit');
      const answers = performance.now();
      server.socket.curveServer = true;
      server.socket.curveSecretKey = server.secretKey;
      await server.socket.bind(endpoint);
      while (up === 0 && performance.now() < answers + 2 * NEXT_ATTEMPT_MS) await sleep(50);
      assert.ok(up > 0 && up - answers < NEXT_ATTEMPT_MS - 2_000, `after ${up - answers} ms`);
    } finally {
      client.close();
      server.socket.close();
      silent.kill('SIGKILL');
    }
  },
);

test.run();
