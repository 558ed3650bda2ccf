import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { NbosError } from '../../../core/errors.ts';
import {
  PORT_FORWARD_TIMEOUT_MS,
  type PortForwardAnswer,
  type PortForwardOperation,
} from '../../../live/protocol/wire/port-forward.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';
import { type ParsedArguments, printNote, printResult, requireString } from '../../arguments.ts';
import { connectToKernel } from './inspect-actions.ts';

type Ask = (step: PortForwardOperation) => Promise<PortForwardAnswer>;

/** `nbos forward KERNEL [LOCAL:]PORT`: serves a kernel's port on this machine until Ctrl-C. */
export async function forwardPort(given: ParsedArguments): Promise<void> {
  const { local, port } = parsePorts(requireString(given, 'port'));
  const { client, kernel } = await connectToKernel(given);
  const name = kernel.path || kernel.id;
  const ask: Ask = (body) =>
    client.json(`/nbos/kernels/${kernel.id}/forward`, {
      method: 'POST',
      body,
      timeoutMs: 2 * PORT_FORWARD_TIMEOUT_MS,
    });
  // Connect once, so that a wrong port fails here and not in the browser.
  await ask({ step: 'close', connection: (await ask({ step: 'open', port })).connection! });
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    // Browsers reset connections that they no longer need.
    socket.on('error', () => undefined);
    carry(ask, port, socket).catch((error: Error) => {
      if (error instanceof NbosError) {
        const isGone = error.code === 'kernel-unknown';
        printNote(given, `nbos: ${name}: ${isGone ? 'its kernel was shut down' : error.message}`);
      }
      socket.destroy();
    });
  });
  const listen = (at: number) => once(server.listen(at, '127.0.0.1'), 'listening');
  await listen(local ?? port).catch((error: Error) => {
    if (local === undefined) return listen(0);
    throw new NbosError(
      'port-taken',
      error.message,
      `Choose another local port, or 0:${port} for any.`,
    );
  });
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const text = `${url} leads to port ${port} of ${name}. Ctrl-C ends it.`;
  printResult(given, text, { url, kernel: kernel.id, port });
  if (!interruptController.signal.aborted) await once(interruptController.signal, 'abort');
  process.exit(0);
}

function parsePorts(text: string): { local: number | undefined; port: number } {
  const [, local, remote] = /^(?:(\d+):)?([1-9]\d*)$/.exec(text) ?? [];
  if (!(Math.max(Number(local ?? 0), Number(remote)) <= 65_535))
    throw new NbosError('usage', `expected a port such as 6006, or LOCAL:PORT, found "${text}"`);
  return { local: local === undefined ? undefined : Number(local), port: Number(remote) };
}

/**
 * Relays bytes both ways between a local socket and the kernel's port, until the server on that
 * port closes the connection or either side fails.
 */
async function carry(ask: Ask, port: number, socket: Socket): Promise<void> {
  const connection = (await ask({ step: 'open', port })).connection!;
  async function upload(): Promise<void> {
    for await (const chunk of socket.iterator({ destroyOnReturn: false }))
      await ask({ step: 'write', connection, data: (chunk as Buffer).toString('base64') });
    await ask({ step: 'end', connection });
  }
  async function* download(): AsyncGenerator<Buffer> {
    while (!socket.destroyed) {
      const { data } = await ask({ step: 'read', connection });
      if (typeof data !== 'string') return;
      yield Buffer.from(data, 'base64');
    }
  }
  const downloaded = pipeline(download, socket);
  try {
    await Promise.race([downloaded, upload().then(() => downloaded)]);
  } finally {
    await ask({ step: 'close', connection }).catch(() => undefined);
  }
}
