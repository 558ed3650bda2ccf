import { randomUUID } from 'node:crypto';
import { NbosError } from '../../core/errors.ts';
import { withTimeout } from '../../util/async/with-timeout.ts';
import {
  PORT_FORWARD_TIMEOUT_MS,
  type PortForwardAnswer,
  type PortForwardOperation,
} from '../protocol/wire/port-forward.ts';
import type { PortBridge } from './kernel/runtime.ts';

const PER_KERNEL = 32;
/** How long a read from a forwarded port waits for data before it returns nothing. */
const POLL_MS = 5_000;
/** A forwarded connection is closed after this long without a request from its client. */
const SILENT_MS = 60_000;

interface Connection {
  readonly kernel: string;
  readonly expiry: NodeJS.Timeout;
  readonly bridge: Promise<PortBridge>;
  /**
   * Pending read of the next bytes from the kernel's port. Yields undefined at the end of stream.
   */
  next: Promise<Buffer | undefined> | undefined;
  isWriting: boolean;
}

/** The open connections to ports of this host's kernels. */
export class PortForwards {
  readonly #connections = new Map<string, Connection>();
  readonly #connect: (kernel: string, port: number) => Promise<PortBridge>;

  constructor(connect: (kernel: string, port: number) => Promise<PortBridge>) {
    this.#connect = connect;
  }

  async perform(kernel: string, request: PortForwardOperation): Promise<PortForwardAnswer> {
    if (request.step === 'open') return this.#open(kernel, request.port);
    const connection = this.#connections.get(request.connection);
    if (connection?.kernel !== kernel) refuse('the connection is closed, or the kernel has moved');
    connection.expiry.refresh();
    if (request.step === 'read') {
      const chunk = await read(connection, POLL_MS).catch((error: unknown) => {
        // Closing a connection cuts off its pending read, which is no fault.
        if (!this.#connections.has(request.connection)) refuse('the connection is closed');
        throw error;
      });
      return { data: chunk?.toString('base64') ?? null };
    }
    if (request.step === 'write') await write(connection, request.data);
    else if (request.step === 'end') (await connection.bridge).input.end();
    else this.#close(request.connection);
    return {};
  }

  close(): void {
    for (const id of this.#connections.keys()) this.#close(id);
  }

  async #open(kernel: string, port: number): Promise<PortForwardAnswer> {
    const open = [...this.#connections.values()].filter((each) => each.kernel === kernel);
    if (open.length >= PER_KERNEL) refuse(`this kernel has ${PER_KERNEL} forwarded connections`);
    const id = randomUUID();
    const bridge = this.#connect(kernel, port);
    const expiry = setTimeout(() => this.#close(id), SILENT_MS).unref();
    const connection: Connection = { kernel, bridge, expiry, next: undefined, isWriting: false };
    this.#connections.set(id, connection);
    try {
      const first = await read(connection, PORT_FORWARD_TIMEOUT_MS);
      const line = first?.toString('utf8', 0, 200) ?? '';
      if (!line.startsWith('\n'))
        refuse(`port ${port}: ${line.trim() || 'python3 did not start beside the kernel'}`);
      connection.next = Promise.resolve(first!.subarray(1));
      return { connection: id };
    } catch (error) {
      this.#close(id);
      throw error;
    }
  }

  #close(id: string): void {
    const connection = this.#connections.get(id);
    this.#connections.delete(id);
    clearTimeout(connection?.expiry);
    // Ignore a bridge process that failed to start: `#open` has already reported that error.
    connection?.bridge.then((bridge) => bridge.close()).catch(() => undefined);
  }
}

/** Reads from a forwarded port. Returns an empty buffer after `ms`, undefined at end of stream. */
async function read(connection: Connection, ms: number): Promise<Buffer | undefined> {
  connection.next ??= connection.bridge.then(async ({ output }) => (await output.next()).value);
  const nothing = Buffer.alloc(0);
  const chunk = await withTimeout(connection.next, ms, () => nothing);
  if (chunk !== nothing) connection.next = undefined;
  return chunk;
}

async function write(connection: Connection, data: string): Promise<void> {
  const { input } = await connection.bridge;
  if (connection.isWriting) refuse('the last write has not finished');
  connection.isWriting = true;
  const written = new Promise((resolve) => input.write(Buffer.from(data, 'base64'), resolve));
  if (await withTimeout(written, PORT_FORWARD_TIMEOUT_MS, () => true))
    refuse('the server takes no more data');
  connection.isWriting = false;
}

function refuse(message: string): never {
  throw new NbosError('request-refused', message);
}
