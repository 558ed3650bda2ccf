import { readFileSync } from 'node:fs';
import { Publisher, Router } from 'zeromq';
import { NbosError } from '../../../core/errors.ts';
import { KeyedQueue } from '../../../util/async/keyed-queue.ts';
import { buildMessage, newHeader } from '../../protocol/jupyter/headers.ts';
import { parseHeader, parseObject } from '../../protocol/jupyter/json-fields.ts';
import type { Channel, JupyterMessage, MessageHeader } from '../../protocol/jupyter/message.ts';
import { parseZmqFrames, zmqFrames } from '../../protocol/jupyter/zmq-message.ts';

/** What a Jupyter client writes into the connection file that it hands to a kernel's program. */
export interface ConnectionFile {
  transport: 'tcp' | 'ipc';
  ip: string;
  key: string;
  shell_port: number;
  iopub_port: number;
  stdin_port: number;
  control_port: number;
  hb_port: number;
}

/** The kernel on the gateway to which a Relay forwards the local Jupyter client's messages. */
export interface RelayedKernel {
  readonly session: string;
  send(channel: Channel, message: JupyterMessage): void;
  interrupt(mayShutDown: boolean): Promise<void>;
  close(): Promise<void>;
}

/**
 * Number of recent requests for which the relay remembers the sender's ZMQ identity, to route
 * replies. Far more than are ever pending at once.
 */
const MAX_SENDERS = 10_000;
const LINGER_MS = 500;

/** Why a relay's process ends. */
export type RelayExitReason = 'shutdown' | 'restart' | 'client-gone' | 'kernel-lost';

export interface RelayEvents {
  /** Called when a client requests a kernel shutdown or restart. The relay is still open then. */
  onShutdown(restart: boolean): void;
  onNote(text: string): void;
}

interface Waiting {
  channel: Channel;
  message: JupyterMessage;
}

/**
 * Presents a kernel's five ZMQ sockets to clients that start kernels through a kernelspec. Forwards
 * requests to a kernel of the gateway, and routes replies back to their senders. Heartbeats are
 * echoed locally, even while the gateway is unreachable.
 */
export class KernelRelay {
  readonly #events: RelayEvents;
  readonly #connection: ConnectionFile;
  readonly #shell = router();
  readonly #control = router();
  readonly #stdin = router();
  readonly #heartbeat = router();
  readonly #iopub = new Publisher({ linger: LINGER_MS, sendHighWaterMark: 0 });
  readonly #outboxes = new KeyedQueue<Router | Publisher>();
  readonly #senders = new Map<string, readonly Uint8Array[]>();
  #kernel: RelayedKernel | undefined;
  #waiting: Waiting[] = [];
  #closed = false;

  constructor(connection: ConnectionFile, events: RelayEvents) {
    this.#events = events;
    this.#connection = connection;
  }

  /** Binds the sockets. @throws NbosError port-taken */
  async open(): Promise<void> {
    const { shell_port, control_port, stdin_port, hb_port, iopub_port } = this.#connection;
    const places = [
      [this.#shell, shell_port],
      [this.#control, control_port],
      [this.#stdin, stdin_port],
      [this.#heartbeat, hb_port],
      [this.#iopub, iopub_port],
    ] as const;
    for (const [socket, port] of places) {
      const endpoint = endpointOf(this.#connection, port);
      await socket.bind(endpoint).catch((error: Error) => {
        throw new NbosError('port-taken', `${endpoint} cannot be bound: ${error.message}`);
      });
    }
    this.#read(this.#shell, (frames) => this.#request('shell', frames));
    this.#read(this.#control, (frames) => this.#request('control', frames));
    this.#read(this.#stdin, (frames) => this.#request('stdin', frames));
    this.#read(this.#heartbeat, (frames) => this.#send(this.#heartbeat, frames));
  }

  /** Connects the kernel, and forwards the requests that were queued until now. */
  attach(kernel: RelayedKernel): void {
    this.#kernel = kernel;
    for (const { channel, message } of this.#waiting.splice(0)) kernel.send(channel, message);
  }

  /** Flushes pending sends and closes the sockets. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await this.#outboxes.settled();
    for (const socket of [this.#shell, this.#control, this.#stdin, this.#heartbeat, this.#iopub])
      socket.close();
  }

  #read(socket: Router, take: (frames: Buffer[]) => void): void {
    const loop = async (): Promise<void> => {
      for await (const frames of socket) take(frames);
    };
    loop().catch((error: Error) => {
      if (!this.#closed) this.#events.onNote(`a socket failed: ${error.message}`);
    });
  }

  #request(channel: Channel, frames: readonly Uint8Array[]): void {
    const parsed = parseZmqFrames(frames, this.#connection.key);
    const header = parsed && parseHeader(parsed.message.header);
    if (parsed === undefined || header === undefined) {
      this.#events.onNote(
        `a message on ${channel} is not signed with the key of the connection file`,
      );
      return;
    }
    const { identities, message } = parsed;
    if (channel === 'control' && this.#isOurs(header, message, identities)) return;
    if (channel !== 'stdin') this.#remember(header.msg_id, identities);
    if (this.#kernel === undefined) this.#waiting.push({ channel, message });
    else this.#kernel.send(channel, message);
  }

  /**
   * Answers interrupt and shutdown requests in the relay instead of forwarding them. Returns false
   * for all other message types.
   */
  #isOurs(
    header: MessageHeader,
    message: JupyterMessage,
    identities: readonly Uint8Array[],
  ): boolean {
    const answer = (type: string, content: object): void => {
      const session = this.#kernel?.session ?? header.session;
      const parts = { header: newHeader(type, session), parent: message.header, content };
      const announce = (execution_state: string): void => {
        const status = { header: newHeader('status', session), content: { execution_state } };
        this.answer('iopub', buildMessage({ ...status, parent: message.header }), status.header);
      };
      // VS Code counts a request as answered only once the status `idle` has followed its reply.
      announce('busy');
      this.#send(this.#control, zmqFrames(buildMessage(parts), this.#connection.key, identities));
      announce('idle');
    };
    if (header.msg_type === 'interrupt_request') {
      this.interrupt().then(
        () => answer('interrupt_reply', { status: 'ok' }),
        (error: Error) =>
          answer('interrupt_reply', {
            status: 'error',
            ename: error.name,
            evalue: error.message,
            traceback: [],
          }),
      );
      return true;
    }
    if (header.msg_type !== 'shutdown_request') return false;
    const restart = parseObject(message.content)?.['restart'] === true;
    answer('shutdown_reply', { status: 'ok', restart });
    this.#events.onShutdown(restart);
    return true;
  }

  async interrupt(): Promise<void> {
    await this.#kernel?.interrupt(true);
  }

  #remember(msgId: string, identities: readonly Uint8Array[]): void {
    this.#senders.set(msgId, identities);
    if (this.#senders.size <= MAX_SENDERS) return;
    const [oldest] = this.#senders.keys();
    this.#senders.delete(oldest!);
  }

  /** Passes a message of the kernel on to the clients. */
  answer(channel: Channel, message: JupyterMessage, header: MessageHeader): void {
    const { key } = this.#connection;
    if (channel === 'iopub') {
      const topic = Buffer.from(`kernel.${this.#kernel?.session ?? ''}.${header.msg_type}`);
      this.#send(this.#iopub, zmqFrames(message, key, [topic]));
      return;
    }
    const parent = parseHeader(message.parent)?.msg_id ?? '';
    const identities = this.#senders.get(parent);
    // Drop a reply to a request that this relay does not know. The request came from another client
    // of the kernel, or was sent before a restart.
    if (identities === undefined) return;
    const socket = { shell: this.#shell, control: this.#control, stdin: this.#stdin }[channel];
    this.#send(socket, zmqFrames(message, key, identities));
  }

  /** Serializes sends per socket, because ZMQ rejects a send while another is in progress. */
  #send(socket: Router | Publisher, frames: readonly Uint8Array[]): void {
    this.#outboxes
      .run(socket, async () =>
        this.#closed && socket.closed ? undefined : socket.send([...frames] as Buffer[]),
      )
      .catch((error: NodeJS.ErrnoException) => {
        // Ignore EHOSTUNREACH: it means that the client that sent the request has disconnected.
        if (error.code !== 'EHOSTUNREACH') this.#events.onNote(`sending failed: ${error.message}`);
      });
  }
}

function router(): Router {
  return new Router({
    linger: LINGER_MS,
    mandatory: true,
    handover: true,
    sendTimeout: 0,
    sendHighWaterMark: 0,
    receiveHighWaterMark: 0,
  });
}

function endpointOf({ transport, ip }: ConnectionFile, port: number): string {
  return transport === 'ipc' ? `ipc://${ip}-${port}` : `tcp://${ip}:${port}`;
}

/**
 * Reads and validates the connection file in which a Jupyter client lists a kernel's ports.
 * @throws NbosError file-not-found, file-corrupt
 */
export function readConnectionFile(path: string): ConnectionFile {
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch {
    throw new NbosError('file-not-found', `${path}: no such connection file`);
  }
  let value: Partial<Record<string, unknown>>;
  try {
    value = JSON.parse(text) as typeof value;
  } catch {
    value = {};
  }
  const ports = ['shell_port', 'iopub_port', 'stdin_port', 'control_port', 'hb_port'];
  const isWhole =
    (value['transport'] === 'tcp' || value['transport'] === 'ipc') &&
    typeof value['ip'] === 'string' &&
    ports.every((port) => Number.isInteger(value[port]));
  if (!isWhole)
    throw new NbosError(
      'file-corrupt',
      `${path} is not a connection file of Jupyter`,
      'It is written by the client that starts the kernel; this program is not run by hand.',
    );
  return { ...value, key: String(value['key'] ?? '') } as ConnectionFile;
}
