import { once } from 'node:events';
import { MessageChannel, Worker } from 'node:worker_threads';
import { NbosError } from '../../../../core/errors.ts';
import type { KernelLimits } from '../limits.ts';
import type { KernelEndpoints } from './connection-file.ts';

/**
 * Source of a relay that limits the frames and bytes per message from an untrusted kernel. ZeroMQ
 * buffers all frames of a message, and limits only the size of each. The relay parses ZMTP 3 (a
 * 64-byte greeting, then flags, size and body of each frame). Over the limit it announces a huge
 * frame, which makes ZeroMQ drop the message and the connection.
 *
 * The relay runs in a thread, because a kernel drops outputs that a busy agent does not read. The
 * source is inlined because a file would need different loaders in development and in the build.
 */
const SOURCE = `
const { parentPort } = require('node:worker_threads');
const net = require('node:net');
const [GREETING, MORE, LONG, COMMAND] = [64, 1, 2, 4];
const HUGE_FRAME = Buffer.from([LONG, 0x7f, 0, 0, 0, 0, 0, 0, 0]);

function relay(agent, path, max) {
  const kernel = net.connect(path);
  let [greeted, body, frames, bytes, held] = [0, 0, 0, 0, Buffer.alloc(0)];
  kernel.on('data', (came) => {
    const data = held.length === 0 ? came : Buffer.concat([held, came]);
    let at = 0;
    for (; greeted < GREETING && at < data.length; at++, greeted++) {
      const byte = data[at];
      // Older versions of the protocol have other frames, which this would miscount.
      const fits = { 0: byte === 0xff, 9: (byte & 1) === 1, 10: byte >= 3 }[greeted] ?? true;
      if (!fits) return kernel.destroy();
    }
    for (;;) {
      const passed = Math.min(body, data.length - at);
      at += passed;
      body -= passed;
      const flags = data[at];
      const header = flags & LONG ? 9 : 2;
      if (data.length - at < header) break;
      body = flags & LONG ? Number(data.readBigUInt64BE(at + 1)) : data[at + 1];
      bytes += body;
      if (++frames > max.frames || bytes > max.bytes) {
        agent.write(Buffer.concat([data.subarray(0, at), HUGE_FRAME]));
        return kernel.destroy();
      }
      if (!(flags & (MORE | COMMAND))) frames = bytes = 0;
      at += header;
    }
    held = data.subarray(at);
    if (!agent.write(data.subarray(0, at))) kernel.pause();
  });
  agent.on('drain', () => kernel.resume()).pipe(kernel);
  agent.on('error', () => {}).on('close', () => kernel.destroy());
  kernel.on('error', () => {}).on('close', () => agent.end().resume());
}

parentPort.on('message', ({ port, paths, max }) => {
  const servers = paths.map(([own, kernel]) =>
    net.createServer((agent) => relay(agent, kernel, max)).listen(own));
  let left = servers.length;
  for (const server of servers) {
    server.on('listening', () => --left === 0 && port.postMessage(''));
    server.on('error', (error) => port.postMessage(String(error)));
  }
  port.on('message', () => {}).on('close', () => servers.forEach((server) => server.close()));
});
`;

const CHANNELS = ['shell', 'iopub', 'stdin', 'control', 'heartbeat'] as const;
/**
 * Frames allowed per message beyond `outputBuffers`, so that a message slightly over that limit is
 * replaced by a note to the user instead of closing the connection.
 */
const SPARE_FRAMES = 50_000;

let thread: Worker | undefined;

/** A kernel's endpoints behind the relay that limits message sizes. `close` stops the relay. */
export interface RelayedEndpoints {
  readonly connection: KernelEndpoints;
  close(): void;
}

/**
 * Returns endpoints that reach the kernel through a relay thread, which limits the size of the
 * kernel's messages. Rejects if the relay cannot listen.
 */
export async function startSizeLimitRelay(
  direct: KernelEndpoints,
  { frameBytes, outputBuffers }: Pick<KernelLimits, 'frameBytes' | 'outputBuffers'>,
): Promise<RelayedEndpoints> {
  thread ??= new Worker(SOURCE, { eval: true, execArgv: [] });
  thread.unref();
  const connection = { ...direct };
  const paths = CHANNELS.map((channel) => {
    connection[channel] = direct[channel].replace(/s(-\d)$/, 'g$1');
    return [connection[channel], direct[channel]].map((each) => each.slice('ipc://'.length));
  });
  const { port1: own, port2: port } = new MessageChannel();
  const max = { frames: outputBuffers + SPARE_FRAMES, bytes: frameBytes };
  thread.postMessage({ port, paths, max }, [port]);
  const [failure] = await once(own, 'message');
  if (failure === '') return { connection, close: () => own.close() };
  own.close();
  throw new NbosError(
    'kernel-failed',
    `the relay for a kernel's sockets cannot listen: ${failure}`,
    "Raise the agent's limit of open files, or free space for its runtime directory.",
  );
}
