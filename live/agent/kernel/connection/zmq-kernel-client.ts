import { randomUUID } from 'node:crypto';
import { Context, Dealer, Request, Subscriber } from 'zeromq';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { packIntoOneBuffer } from '../../../protocol/jupyter/pack-message.ts';
import { parseZmqFrames, zmqFrames } from '../../../protocol/jupyter/zmq-message.ts';
import { startIterationTimer } from '../../../protocol/wire/event-loop-timing.ts';
import { runReceiveLoop } from '../../../protocol/wire/receive-loop.ts';
import type { ProcessLogger } from '../launcher.ts';
import type { KernelLimits } from '../limits.ts';
import type { KernelEndpoints } from './connection-file.ts';

/** The Jupyter channels on which a kernel sends messages. */
export type KernelChannel = 'shell' | 'control' | 'stdin' | 'iopub';
type SendChannel = Exclude<KernelChannel, 'iopub'>;

/** Each kernel needs four sockets and a host may have hundreds, which exceeds ZeroMQ's default. */
const MAX_SOCKETS = 16_384;
const RECONNECT_MS = 20;
/** Messages that a socket holds for a kernel that does not read. The rest waits in an outbox. */
const IN_SOCKET = 16;
const HEARTBEAT_BYTES = 1024;

let shared: Context | undefined;

function context(): Context {
  shared ??= new Context({ maxSockets: MAX_SOCKETS });
  return shared;
}

type Limits = Pick<KernelLimits, 'frameBytes' | 'unreadMessages'>;
type OnMessage = (channel: KernelChannel, message: JupyterMessage) => void;

/**
 * ZeroMQ client of one kernel process. Delivers each channel's messages in order. It reads iopub
 * continuously and with a deep queue, because a kernel drops outputs for a slow reader. A channel
 * is trusted only after a message on it was signed with the kernel's key.
 */
export class ZmqKernelClient {
  readonly #connection: KernelEndpoints;
  readonly #onMessage: OnMessage;
  readonly #sockets: Record<SendChannel, Dealer>;
  readonly #iopub: Subscriber;
  readonly #outboxes: Record<SendChannel, { message: JupyterMessage }[]> = {
    shell: [],
    control: [],
    stdin: [],
  };
  readonly #sending = { shell: false, control: false, stdin: false };
  readonly #proven = new Set<KernelChannel>();
  #closed = false;

  /**
   * A frame above `frameBytes` closes its connection. Without a limit, a frame that no
   * Buffer can hold would end the agent's process.
   */
  constructor(
    connection: KernelEndpoints,
    limits: Limits,
    log: ProcessLogger,
    onMessage: OnMessage,
  ) {
    const receiving = {
      context: context(),
      maxMessageSize: limits.frameBytes,
      receiveHighWaterMark: limits.unreadMessages,
      linger: 0,
      reconnectInterval: RECONNECT_MS,
    };
    const dealer = (endpoint: string, routingId: string): Dealer => {
      const socket = new Dealer({ ...receiving, routingId, sendHighWaterMark: IN_SOCKET });
      socket.connect(endpoint);
      return socket;
    };
    this.#connection = connection;
    this.#onMessage = onMessage;
    // shell and stdin share an identity: the kernel sends input requests to the cell's sender.
    const identity = randomUUID();
    this.#sockets = {
      shell: dealer(connection.shell, identity),
      control: dealer(connection.control, randomUUID()),
      stdin: dealer(connection.stdin, identity),
    };
    this.#iopub = new Subscriber(receiving);
    this.#iopub.connect(connection.iopub);
    this.#iopub.subscribe();
    const read = (channel: KernelChannel, socket: Dealer | Subscriber): void => {
      const take = (frames: readonly Uint8Array[]): void => this.#take(channel, frames);
      void runReceiveLoop(socket, take, log, () => this.#closed);
    };
    for (const channel of ['shell', 'control', 'stdin'] as const)
      read(channel, this.#sockets[channel]);
    read('iopub', this.#iopub);
  }

  /** Reconnects iopub. ZeroMQ does not reconnect after closing for an oversized frame. */
  subscribeAgain(): void {
    if (this.#closed) return;
    this.#iopub.disconnect(this.#connection.iopub);
    this.#iopub.connect(this.#connection.iopub);
  }

  /** Signs and sends; messages of a channel leave in the order of the calls. */
  send(channel: SendChannel, message: JupyterMessage): void {
    if (this.#closed) return;
    this.#outboxes[channel].push({ message });
    if (!this.#sending[channel]) void this.#flush(channel);
  }

  /** Messages that are waiting in the outbox. */
  unsent(channel: SendChannel): readonly { message: JupyterMessage }[] {
    return this.#outboxes[channel];
  }

  async #flush(channel: SendChannel): Promise<void> {
    this.#sending[channel] = true;
    const outbox = this.#outboxes[channel];
    try {
      while (outbox.length > 0) {
        const frames = zmqFrames(outbox.shift()!.message, this.#connection.key);
        await this.#sockets[channel].send(frames as Buffer[]);
      }
    } catch {
      // The sockets are closed, so the process is gone. Its exit rejects the pending requests.
      outbox.length = 0;
    } finally {
      this.#sending[channel] = false;
    }
  }

  #take(channel: KernelChannel, frames: readonly Uint8Array[]): void {
    if (this.#closed) return;
    startIterationTimer();
    // The peer of a connection cannot change, so only the first signature is checked.
    const key = this.#proven.has(channel) ? '' : this.#connection.key;
    const parsed = parseZmqFrames(frames, key);
    if (parsed === undefined) return;
    this.#proven.add(channel);
    this.#onMessage(channel, packIntoOneBuffer(parsed.message));
  }

  /** Whether the kernel's heartbeat answers within `ms`; it does so also while a cell runs. */
  async answersHeartbeat(ms: number): Promise<boolean> {
    const socket = new Request({
      context: context(),
      linger: 0,
      maxMessageSize: HEARTBEAT_BYTES,
      receiveTimeout: ms,
      sendTimeout: ms,
    });
    try {
      socket.connect(this.#connection.heartbeat);
      await socket.send('beat');
      await socket.receive();
      return true;
    } catch {
      return false;
    } finally {
      socket.close();
    }
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    for (const socket of Object.values(this.#sockets)) socket.close();
    this.#iopub.close();
  }
}
