import { existsSync, lstatSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { Publisher } from 'zeromq';
import {
  kernelWritableFolder,
  writeConnectionFile,
} from '../../../live/agent/kernel/connection/connection-file.ts';
import { ZmqKernelClient } from '../../../live/agent/kernel/connection/zmq-kernel-client.ts';
import { KERNEL_LIMITS } from '../../../live/agent/kernel/limits.ts';
import { buildMessage, newHeader } from '../../../live/protocol/jupyter/headers.ts';
import { zmqFrames } from '../../../live/protocol/jupyter/zmq-message.ts';
import { MISSING_PYTHON, PYTHON, TestKernel } from '../../live/agent/kernel/kernel-kit.ts';
import { testWithPart } from '../../support/skip.ts';
import { LINKS } from './linking-kernel.ts';

const after = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

function isLink(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
}

function socketsOf(kernel: TestKernel): string {
  return join(kernelWritableFolder(kernel.options.directory), 's');
}

testWithPart(test, MISSING_PYTHON, "links to a neighbour's sockets are not followed", async () => {
  const neighbour = new TestKernel();
  await neighbour.runtime.start();
  const sockets = socketsOf(neighbour);
  assert.ok(existsSync(`${sockets}-2`));
  const argv = [PYTHON.path, '-c', LINKS, '{connection_file}', sockets];
  const hostile = new TestKernel({ argv, language: 'other' });
  try {
    const refused = await hostile.runtime.start().catch((error: Error) => error);
    assert.match(String(refused), /s-1 is not a socket/);
    await neighbour.run('secret = "s3cret"; print(secret)');
    assert.equal(hostile.messages, []);
  } finally {
    await hostile.stop();
    await neighbour.stop();
  }
});

/** Has the agent connect again: to what lies under its socket's name now. */
const EXCHANGES = `
import glob, os
publisher = get_ipython().kernel.iopub_thread
own = publisher.socket.get_string(32)  # ZMQ_LAST_ENDPOINT
def exchange():
    publisher.socket.unbind(own)
    name = own.replace('ipc://', '')
    if os.path.exists(name):
        os.unlink(name)
    os.symlink(neighbour, name)
    # Whoever is connected loses the connection.
    publisher.socket.close(0)
publisher.schedule(exchange)
`;

testWithPart(
  test,
  MISSING_PYTHON,
  'symlinks to the sockets of another kernel are not followed when made after the start',
  async () => {
    const [neighbour, hostile] = [new TestKernel(), new TestKernel()];
    try {
      await Promise.all([neighbour.runtime.start(), hostile.runtime.start()]);
      const cell = hostile.run(`neighbour = ${JSON.stringify(`${socketsOf(neighbour)}-2`)}`);
      await cell;
      // Without its socket the cell's end is never told.
      hostile.run(EXCHANGES).catch(() => undefined);
      const name = `${socketsOf(hostile)}-2`;
      for (let tries = 0; tries < 400 && !isLink(name); tries++) await after(25);
      assert.ok(isLink(name), 'the attack did not work');
      const before = hostile.messages.length;
      // The agent tries every few milliseconds.
      for (let count = 0; count < 10; count++) {
        await neighbour.run(`print("s3cret ${count}")`);
        await after(20);
      }
      assert.match(neighbour.printed(), /s3cret 9/);
      assert.equal(
        hostile.messages.slice(before).filter(({ channel }) => channel === 'iopub'),
        [],
      );
    } finally {
      await hostile.stop();
      await neighbour.stop();
    }
  },
);

test('ZmqKernelClient drops messages that are unsigned or signed with another key', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'nba-'));
  const connection = await writeConnectionFile(directory);
  const publisher = new Publisher();
  await publisher.bind(connection.iopub);
  const heard: string[] = [];
  const log = pino({ level: 'silent' });
  const client = new ZmqKernelClient(connection, KERNEL_LIMITS, log, (_, message) => {
    heard.push(Buffer.from(message.content).toString());
  });
  try {
    const send = (text: string, key: string): Promise<void> => {
      const message = buildMessage({ header: newHeader('stream', 'x'), content: { text } });
      return publisher.send(zmqFrames(message, key) as Buffer[]);
    };
    for (let tries = 0; tries < 200 && heard.length === 0; tries++) {
      await send('forged', 'another key');
      await send('unsigned', '');
      await send('own', connection.key);
      await after(5);
    }
    assert.is(heard[0], '{"text":"own"}');
  } finally {
    client.close();
    publisher.close();
    rmSync(directory, { recursive: true, force: true });
  }
});

test('a busy agent does not queue all that a kernel publishes', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'nba-'));
  const connection = await writeConnectionFile(directory);
  // Without a timeout, `send` would not resolve before the loop has turned and the client has read.
  const publisher = new Publisher({ sendTimeout: 0, sendHighWaterMark: 100 });
  await publisher.bind(connection.iopub);
  const heard: string[] = [];
  const limits = { ...KERNEL_LIMITS, unreadMessages: 100 };
  const client = new ZmqKernelClient(
    connection,
    limits,
    pino({ level: 'silent' }),
    (_, message) => {
      heard.push(Buffer.from(message.content).toString());
    },
  );
  const send = (text: string): Promise<void> => {
    const message = buildMessage({ header: newHeader('stream', 'x'), content: { text } });
    return publisher.send(zmqFrames(message, connection.key) as Buffer[]);
  };
  const pass = async (text: string): Promise<void> => {
    while (!heard.at(-1)?.includes(text)) await send(text).then(() => after(5));
  };
  try {
    await pass('first');
    const busy = new Int32Array(new SharedArrayBuffer(4));
    for (let sent = 0; sent < 5_000; sent++) {
      void send('flood'.repeat(200));
      // ZeroMQ's threads move messages meanwhile, and this loop reads none.
      if (sent % 50 === 0) Atomics.wait(busy, 0, 0, 2);
    }
    await pass('last');
    const queued = heard.filter((text) => text.includes('flood')).length;
    assert.ok(queued >= 100 && queued < 1_000, `${queued} messages were queued`);
  } finally {
    client.close();
    publisher.close();
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
