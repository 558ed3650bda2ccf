import type { Logger } from 'pino';
import { Dealer } from 'zeromq';
import type { KeyPair } from '../keys/keys.ts';
import { needsIpv6 } from './addresses.ts';
import {
  CHUNKING_ANNOUNCEMENT,
  ChunkAssembler,
  type Frames,
  MAX_MESSAGE_BYTES,
  needsChunking,
  splitMessage,
} from './chunking.ts';
import type { MessageValidator, WireMessageHead } from './codec.ts';
import { startIterationTimer } from './event-loop-timing.ts';
import type { InProcessChannel, InProcessTransport } from './in-process-transport.ts';
import { Outbox } from './outbox.ts';
import { LINK_SLICE_MS, runReceiveLoop } from './receive-loop.ts';

/** Settings and callbacks for an encrypted connection to the gateway or to another agent. */
export interface LinkClientOptions {
  endpoint: string;
  /** the server's CURVE public key, in ZeroMQ's Z85 text encoding */
  serverKey: string;
  keys: KeyPair;
  words: MessageValidator;
  log: Logger;
  /** Servers in this process, which are reached without a socket. */
  nearby?: InProcessTransport | undefined;
  /** First message of each connection. */
  hello(): object;
  /** Called once the link is connected and `hello` has been sent. */
  onUp(): void;
  /** The connection has ended, and messages in flight may be lost. The client reconnects. */
  onDown(): void;
  onMessage(head: WireMessageHead, frames: Buffer[]): void;
  /** A piece of a large message has arrived, which shows that the server is alive. */
  onPiece?(): void;
  /** The server has refused the link. The client keeps retrying. */
  onRefused?: ((why: string) => void) | undefined;
}

const RETRY_MS = 20;
const REFUSED_RETRY_MS = 1000;
/**
 * Connect timeout. The OS alone would retry with a backoff of up to a minute, but by then the name
 * may resolve to another address, such as that of a new pod.
 */
const CONNECT_MS = 2000;
/**
 * How long a client with a large hello message waits for the server to announce support for split
 * messages. A server of version 0.1 never does, and then gets the hello unsplit.
 */
const OLDER_SERVER_MS = 2000;

/**
 * The connecting side of a link; reconnects automatically. Each connection gets a new socket, so
 * that messages queued for a lost connection cannot arrive before the next one's hello.
 */
export class LinkClient {
  readonly #options: LinkClientOptions;
  #endpoint: string;
  #socket: Dealer | undefined;
  #line: InProcessChannel | undefined;
  #outbox: Outbox | undefined;
  #takesPieces = false;
  #arriving: ChunkAssembler | undefined;
  #up = false;
  /** Whether the endpoint's name had only IPv6 addresses at the last lookup. */
  #isNameIpv6 = false;
  #lookUpAt = 0;
  #closed = false;
  #retry: NodeJS.Timeout | undefined;

  constructor(options: LinkClientOptions) {
    this.#options = options;
    this.#endpoint = options.endpoint;
    this.#connect();
  }

  get up(): boolean {
    return this.#up;
  }

  /** Sends a message to the server. While disconnected, drops the message and returns false. */
  send(head: object, frames: readonly Uint8Array[] = []): boolean {
    if (this.#up) this.#send([JSON.stringify(head), ...frames]);
    return this.#up;
  }

  #send(message: Frames): void {
    const way = this.#line ?? this.#outbox;
    for (const each of this.#takesPieces ? splitMessage(message) : [message]) way?.send(each);
  }

  /** Closes the connection and connects to `endpoint`, expecting the same server key. */
  reconnect(endpoint: string): void {
    this.#endpoint = endpoint;
    this.#drop(RETRY_MS);
  }

  close(): void {
    this.#closed = true;
    this.#drop(0);
    clearTimeout(this.#retry);
  }

  #connect(): void {
    if (this.#closed || this.#connectNearby()) return;
    const { serverKey, keys, log } = this.#options;
    const socket = new Dealer({
      ipv6: this.#isNameIpv6 || this.#endpoint.includes('['),
      // Gives the last messages time to leave when the link is closed on purpose.
      linger: 100,
      sendHighWaterMark: 0,
      receiveHighWaterMark: 0,
      maxMessageSize: MAX_MESSAGE_BYTES,
      reconnectInterval: RETRY_MS,
      reconnectMaxInterval: 100,
      connectTimeout: CONNECT_MS,
      handshakeInterval: 5000,
      heartbeatInterval: 1000,
      heartbeatTimeout: 3000,
      curvePublicKey: keys.publicKey,
      curveSecretKey: keys.secretKey,
      curveServerKey: serverKey,
    });
    this.#socket = socket;
    this.#outbox = new Outbox(socket, log, () => undefined);
    const current = (): boolean => this.#socket === socket;
    socket.events.on('handshake', () => {
      if (!current() || this.#up) return;
      const hello = this.#hello();
      this.#send([CHUNKING_ANNOUNCEMENT]);
      if (needsChunking(hello)) this.#retry = setTimeout(() => this.#greet(), OLDER_SERVER_MS);
      else this.#greet(hello);
    });
    socket.events.on('disconnect', () => {
      if (current()) this.#drop(RETRY_MS);
    });
    socket.events.on('handshake:error:auth', () => {
      if (current()) this.#keyRefused();
    });
    socket.events.on('connect:retry', () => void this.#checkFamily(current));
    socket.connect(this.#endpoint);
    void runReceiveLoop(
      socket,
      (frames) => current() && this.#take(frames),
      log,
      () => !current(),
      LINK_SLICE_MS,
    );
  }

  /** Reconnects if the server's name needs the other address family (IPv4 or IPv6). */
  async #checkFamily(current: () => boolean): Promise<void> {
    if (performance.now() < this.#lookUpAt || this.#endpoint.includes('[')) return;
    this.#lookUpAt = Number.POSITIVE_INFINITY;
    const isIpv6 = await needsIpv6(this.#endpoint);
    this.#lookUpAt = performance.now() + CONNECT_MS;
    if (!current() || this.#up || isIpv6 === this.#isNameIpv6) return;
    this.#isNameIpv6 = isIpv6;
    this.#drop(0);
  }

  /** Connects in-process, or schedules a retry if refused. False if the server is elsewhere. */
  #connectNearby(): boolean {
    const { nearby, serverKey, keys } = this.#options;
    let line: InProcessChannel | 'refused' | undefined;
    const current = (): boolean => line !== undefined && this.#line === line;
    line = nearby?.connect(serverKey, keys.publicKey, {
      take: (frames) => {
        if (current()) this.#take(frames);
      },
      gone: () => {
        if (current()) this.#drop(RETRY_MS);
      },
    });
    if (line === undefined) return false;
    if (line === 'refused') {
      this.#keyRefused();
      return true;
    }
    this.#line = line;
    setImmediate(() => {
      if (current()) this.#greet();
    });
    return true;
  }

  #keyRefused(): void {
    const { log, onRefused } = this.#options;
    const why = 'the other side does not allow our key';
    log.warn({ endpoint: this.#endpoint }, why);
    onRefused?.(why);
    this.#drop(REFUSED_RETRY_MS);
  }

  #hello(): Frames {
    return [JSON.stringify(this.#options.hello())];
  }

  #greet(hello = this.#hello()): void {
    clearTimeout(this.#retry);
    this.#up = true;
    this.#send(hello);
    this.#options.onUp();
  }

  #drop(retryMs: number): void {
    const wasUp = this.#up;
    this.#up = false;
    this.#takesPieces = false;
    this.#arriving = undefined;
    this.#outbox?.close();
    this.#outbox = undefined;
    this.#socket?.close();
    this.#socket = undefined;
    this.#line?.close();
    this.#line = undefined;
    clearTimeout(this.#retry);
    if (!this.#closed) this.#retry = setTimeout(() => this.#connect(), retryMs);
    if (wasUp) this.#options.onDown();
  }

  #take(frames: Buffer[]): void {
    startIterationTimer();
    const head = this.#options.words.read(frames[0]);
    if (head?.t === 'takes-pieces') {
      this.#takesPieces = true;
      if (!this.#up) this.#greet();
      return;
    }
    if (head === undefined || !this.#up) return;
    if (head.t === 'pieces' || head.t === 'piece') {
      this.#takePiece(head, frames[1]);
      return;
    }
    if (head.t === 'refused') {
      const { code, message } = head as unknown as { code: string; message: string };
      this.#options.log.error({ code }, `the other side refused this link: ${message}`);
      this.#options.onRefused?.(message);
      this.#drop(REFUSED_RETRY_MS);
      return;
    }
    try {
      this.#options.onMessage(head, frames.slice(1));
    } catch (error) {
      this.#options.log.warn({ err: error, kind: head.t }, 'a message could not be handled');
    }
  }

  #takePiece(head: WireMessageHead, piece: Buffer | undefined): void {
    if (head.t === 'pieces') this.#arriving = ChunkAssembler.announced(head);
    this.#options.onPiece?.();
    const whole = this.#arriving?.add(piece);
    if (whole === undefined) return;
    this.#arriving = undefined;
    this.#take(whole);
  }
}
