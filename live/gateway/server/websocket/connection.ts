import type { Duplex } from 'node:stream';
import type { Logger } from 'pino';
import type { WebSocket } from 'ws';
import { NbosError } from '../../../../core/errors.ts';
import type { Channel, JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { startIterationTimer } from '../../../protocol/wire/event-loop-timing.ts';
import type {
  ClientTransport,
  KernelClientHandle,
} from '../../control/kernels/service-interface.ts';
import type { AuthenticatedRequest } from '../../http/authenticator.ts';
import type { InboundByteCounter } from '../../http/inbound-limiter.ts';
import type { HttpLimits } from '../../http/limits.ts';
import type { HttpMetrics } from '../../http/metrics.ts';
import type { User } from '../../users/known-users.ts';
import type { AuthResult } from '../../users/user-tokens.ts';
import type { MessageFrameCodec } from './framing.ts';
import { PingReceiptTracker } from './pings.ts';

/** Longest reason of a close frame, in bytes. */
const REASON_BYTES = 123;
/** Bytes of frame header and mask in a client's ping or pong. */
const CONTROL_BYTES = 6;

/** The socket, user, kernel and services of one client's WebSocket connection. */
export interface ClientSocketDependencies {
  ws: WebSocket;
  socket: Duplex;
  /** charges the message being received to the user's limit on incoming bytes */
  share: InboundByteCounter;
  pass: AuthResult & Pick<AuthenticatedRequest, 'isCookie'>;
  kernel: string;
  session: string;
  reconnects: boolean;
  page: string;
  framing: MessageFrameCodec;
  limits: HttpLimits;
  metrics: HttpMetrics;
  log: Logger;
}

/**
 * One client's WebSocket. If its unread backlog exceeds the limit it is dropped, so that the kernel
 * never waits. The client can reconnect and get what it missed.
 */
export class ClientWebSocket implements ClientTransport {
  readonly user: User;
  readonly kernel: string;
  readonly session: string;
  readonly reconnects: boolean;
  readonly page: string;
  /** expiry of the user's token, in ms since the epoch */
  readonly endsAt: number;
  /** performance.now() of the last message, ping or pong received from the client */
  heardAt = performance.now();
  readonly #pings = new PingReceiptTracker();
  readonly #parts: ClientSocketDependencies;
  readonly #uncork: () => void;
  #corked = false;
  #attachment: KernelClientHandle | undefined;
  #leaving = false;

  constructor(parts: ClientSocketDependencies) {
    this.#parts = parts;
    this.user = parts.pass.user;
    this.endsAt = parts.pass.endsAt;
    this.kernel = parts.kernel;
    this.session = parts.session;
    this.reconnects = parts.reconnects;
    this.page = parts.page;
    this.#uncork = () => {
      this.#corked = false;
      parts.socket.uncork();
    };
    const { ws, socket, share } = parts;
    socket.prependListener('data', ({ length }: Buffer) => {
      if (share.add(length)) return;
      this.drop('flood', 'this user sends too much at once (receivingBytes): connect again');
      this.terminate();
    });
    ws.on('message', (data: Buffer, binary: boolean) => {
      startIterationTimer();
      share.release();
      this.#receive(data, binary);
    });
    ws.on('pong', (data: Buffer) => {
      this.#heard();
      share.release(CONTROL_BYTES + data.length);
      this.#pings.answered(data.toString());
    });
    ws.on('ping', (data: Buffer) => {
      this.#heard();
      share.release(CONTROL_BYTES + data.length);
    });
    ws.on('error', (error) => this.#failed(error));
    // Detach as soon as the gateway's side of the socket has ended: after the close handshake, a
    // client may leave its side open for a long time.
    socket.once('finish', () => this.#detach());
    ws.on('close', () => {
      share.release();
      this.#detach();
    });
  }

  /** Routes the client's messages to `attachment`, and detaches it when the connection ends. */
  attach(attachment: KernelClientHandle): void {
    if (this.#leaving || this.#parts.ws.readyState !== this.#parts.ws.OPEN) attachment.detach();
    else this.#attachment = attachment;
  }

  send(channel: Channel, message: JupyterMessage): boolean {
    const { ws, framing, limits, metrics, log } = this.#parts;
    if (this.#leaving || ws.readyState !== ws.OPEN) return false;
    if (ws.bufferedAmount > limits.backlogBytes) {
      this.drop('slow', 'this client does not read fast enough: connect again');
      return false;
    }
    try {
      const frames = framing.encode(channel, message);
      this.#cork();
      for (const { data, binary } of frames) ws.send(data, { binary, compress: false });
      metrics.messages.inc({ direction: 'out' }, frames.length);
    } catch (error) {
      log.warn({ err: error, kernel: this.kernel }, 'a message of the kernel cannot be framed');
    }
    return true;
  }

  /** Batches everything sent in one tick into one write. */
  #cork(): void {
    if (this.#corked) return;
    this.#corked = true;
    this.#parts.socket.cork();
    process.nextTick(this.#uncork);
  }

  /** Whether a browser has opened the connection with its login cookie. */
  get isOfBrowser(): boolean {
    return this.#parts.pass.isCookie === true;
  }

  get isAway(): boolean {
    return this.#pings.lastReceived() !== undefined;
  }

  get backlog(): number {
    return this.#parts.ws.bufferedAmount;
  }

  close(code: 1001 | 1011 | 1012, reason: string): void {
    this.#detach();
    this.#parts.ws.close(code, shortened(reason));
  }

  /** Closes with code 1011, which makes the client reconnect. */
  drop(why: 'slow' | 'silent' | 'user' | 'flood', reason: string): void {
    if (this.#leaving) return;
    const { log, metrics } = this.#parts;
    log.info({ kernel: this.kernel, why, backlog: this.backlog }, 'client dropped');
    metrics.dropped.inc({ why });
    this.close(1011, reason);
  }

  /** Pings every `everyMs`, and also soon after new messages, to confirm their delivery. */
  ping(now: number, everyMs: number): void {
    const { ws } = this.#parts;
    const position = this.#attachment?.position() ?? -1;
    if (ws.readyState !== ws.OPEN || !this.#pings.isDue(position, now, everyMs)) return;
    ws.ping(this.#pings.asked(position, now));
  }

  terminate(): void {
    this.#detach();
    this.#parts.ws.terminate();
  }

  #heard(): void {
    this.heardAt = performance.now();
  }

  #receive(data: Buffer, binary: boolean): void {
    this.#heard();
    const { framing, log, metrics } = this.#parts;
    try {
      const { channel, message } = framing.decode(data, binary);
      if (channel === 'iopub')
        throw new NbosError('message-invalid', 'a client sends nothing on iopub');
      this.#attachment?.receive(channel, message);
      metrics.messages.inc({ direction: 'in' });
    } catch (error) {
      metrics.invalid.inc({ framing: framing.name });
      const known = error instanceof NbosError;
      log[known ? 'debug' : 'error']({ err: error, kernel: this.kernel }, 'message dropped');
    }
  }

  #failed(error: Error): void {
    // An oversized or malformed frame. ws closes the connection itself.
    this.#parts.metrics.invalid.inc({ framing: this.#parts.framing.name });
    this.#parts.log.debug({ err: error, kernel: this.kernel }, 'WebSocket failed');
  }

  #detach(): void {
    this.#leaving = true;
    const attachment = this.#attachment;
    this.#attachment = undefined;
    attachment?.detach(this.#pings.lastReceived());
  }
}

function shortened(reason: string): string {
  const bytes = Buffer.from(reason);
  if (bytes.length <= REASON_BYTES) return reason;
  return bytes.subarray(0, REASON_BYTES).toString().replace(/�+$/, '');
}
