import type { Logger } from 'pino';
import { Router } from 'zeromq';
import { type ErrorCode, NbosError } from '../../../core/errors.ts';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import type { KeyPair } from '../keys/keys.ts';
import {
  type KeyAuthorizer,
  registerZapDomain,
  type ZapRegistration,
} from '../keys/zap-authentication.ts';
import { needsIpv6 } from './addresses.ts';
import {
  CHUNKING_ANNOUNCEMENT,
  ChunkAssembler,
  MAX_MESSAGE_BYTES,
  splitMessage,
} from './chunking.ts';
import type { MessageValidator, WireMessageHead } from './codec.ts';
import { startIterationTimer } from './event-loop-timing.ts';
import type {
  InProcessChannel,
  InProcessReceiver,
  InProcessTransport,
} from './in-process-transport.ts';
import { WIRE_FORMAT } from './messages.ts';
import { Outbox } from './outbox.ts';
import { LINK_SLICE_MS, runReceiveLoop } from './receive-loop.ts';

/** A further endpoint of a server, which stays closed until `isDue` first returns true. */
export interface DeferredEndpoint {
  endpoint: string;
  isDue(): boolean;
}

/** Settings and callbacks for a server that accepts encrypted connections from agents. */
export interface LinkServerOptions {
  /** ZeroMQ endpoint to listen on; port 0, as in 'tcp://127.0.0.1:0', picks a free port */
  endpoint: string;
  deferred?: DeferredEndpoint | undefined;
  keys: KeyPair;
  /** Decides which keys may connect; see AllowList. */
  allowed: KeyAuthorizer;
  /** Accepted message kinds. Other messages are dropped and counted. */
  words: MessageValidator;
  log: Logger;
  /** Registry through which clients in this process find this server. */
  nearby?: InProcessTransport | undefined;
  /**
   * Receives a connection's first message, after the format version has been checked. Return false
   * to refuse the link. A client that reconnects gets a new `connection` id.
   */
  onHello(connection: string, hello: WireMessageHead): boolean;
  onMessage(connection: string, head: WireMessageHead, frames: Buffer[]): void;
  /** A piece of a large message has arrived, which shows that the client is alive. */
  onPiece?(connection: string): void;
  /** Called when a connection has ended. On a socket, this is noticed only when a send fails. */
  onGone(connection: string): void;
}

/** Counters of the connections and messages that a server has rejected. */
export interface LinkRejectionCounts {
  /** Number of connections refused because the key was not allowed or the identity was false. */
  refused: number;
  /** Number of messages dropped, as when malformed or sent before the client's opening `hello`. */
  dropped: number;
}

const MAX_HEARTBEATS_MS = 3000;
const DEFERRED_POLL_MS = 1_000;
/**
 * A partly received message may be discarded after this much silence. A timeout is needed because
 * the socket does not report closed connections.
 */
const ABANDONED_MS = 60_000;

/**
 * Accepts connections from agents on a ZeroMQ ROUTER socket with CURVE encryption. Only clients
 * with an allowed public key can connect.
 */
export class LinkServer {
  /** The endpoint that was bound at the start, with its actual port. */
  readonly endpoint: string;
  readonly #deferredPoll: PeriodicTimer | undefined;
  readonly #socket: Router;
  readonly #options: LinkServerOptions;
  readonly #domain: ZapRegistration;
  readonly #outbox: Outbox;
  readonly #greeted = new Set<string>();
  readonly #takePieces = new Set<string>();
  readonly #arriving = new Map<string, ChunkAssembler>();
  /** Connections from clients in this same process, which bypass the socket, by connection id. */
  readonly #near = new Map<string, InProcessChannel>();
  readonly #unlist: () => void;
  #refusedNear = 0;
  #refusedHellos = 0;
  #dropped = 0;
  #closed = false;
  #hasDeferredFailed = false;

  private constructor(options: LinkServerOptions, socket: Router, domain: ZapRegistration) {
    this.#options = options;
    this.#socket = socket;
    this.#domain = domain;
    this.#outbox = new Outbox(socket, options.log, (frames) =>
      this.#lost((frames[0] as Buffer).toString('latin1')),
    );
    const { nearby, keys, deferred } = options;
    this.endpoint = socket.lastEndpoint ?? options.endpoint;
    this.#deferredPoll =
      deferred && new PeriodicTimer(DEFERRED_POLL_MS, () => this.#bindIfDue(deferred));
    if (deferred) this.#bindIfDue(deferred);
    this.#unlist =
      nearby?.add(keys.publicKey, {
        allowed: { nameOf: (key) => this.#known(key) },
        accept: (connection, line) => this.#accept(connection, line),
      }) ?? (() => {});
  }

  /** Throws `port-taken` when the endpoint cannot be bound. */
  static async listen(options: LinkServerOptions): Promise<LinkServer> {
    const ipv6 =
      (await needsIpv6(options.endpoint)) || (await needsIpv6(options.deferred?.endpoint ?? ''));
    const domain = await registerZapDomain(options.allowed, options.log);
    const socket = new Router({
      ipv6,
      linger: 0,
      mandatory: true,
      sendTimeout: 0,
      sendHighWaterMark: 0,
      receiveHighWaterMark: 0,
      maxMessageSize: MAX_MESSAGE_BYTES,
      curveServer: true,
      curvePublicKey: options.keys.publicKey,
      curveSecretKey: options.keys.secretKey,
      zapDomain: domain.name,
      zapEnforceDomain: true,
      heartbeatInterval: 1000,
      heartbeatTimeout: MAX_HEARTBEATS_MS,
    });
    try {
      await socket.bind(options.endpoint);
    } catch (error) {
      socket.close();
      domain.release();
      throw new NbosError(
        'port-taken',
        `cannot listen on ${options.endpoint}: ${(error as Error).message}`,
        'Another system may use it: stop that one, or choose another port or data directory.',
      );
    }
    const server = new LinkServer(options, socket, domain);
    void runReceiveLoop(
      socket,
      ([id, ...frames]) => server.#take(id!.toString('latin1'), frames),
      options.log,
      () => server.#closed,
      LINK_SLICE_MS,
    );
    return server;
  }

  #bindIfDue({ endpoint, isDue }: DeferredEndpoint): void {
    try {
      if (!isDue()) return;
      // An asynchronous bind would make the socket refuse all messages meanwhile.
      this.#socket.bindSync(endpoint);
      this.#deferredPoll?.stop();
      this.#options.log.info({ endpoint }, 'listening for other hosts');
    } catch (error) {
      if (!this.#hasDeferredFailed)
        this.#options.log.error(
          `other hosts cannot connect to ${endpoint}: ${(error as Error).message}. Free that port; retrying`,
        );
      this.#hasDeferredFailed = true;
    }
  }

  get counts(): LinkRejectionCounts {
    const refused = this.#domain.refused + this.#refusedNear + this.#refusedHellos;
    return { refused, dropped: this.#dropped };
  }

  /**
   * Sends a message to a client without blocking. If the connection has closed, the message is lost
   * and `onGone` is called.
   */
  send(connection: string, head: object, frames: readonly Uint8Array[] = []): void {
    const line = this.#near.get(connection);
    const message = [JSON.stringify(head), ...frames];
    if (line !== undefined) line.send(message);
    else
      for (const each of this.#takePieces.has(connection) ? splitMessage(message) : [message])
        this.#outbox.send([Buffer.from(connection, 'latin1'), ...each]);
  }

  /** Sends a refusal to the client, and counts it. */
  refuse(connection: string, code: ErrorCode, message: string): void {
    this.#options.log.warn({ code }, `refused a link: ${message}`);
    this.send(connection, { t: 'refused', code, message });
    this.#refusedHellos++;
    this.#takePieces.delete(connection);
  }

  /** Ignores this connection's messages until its next hello. */
  forget(connection: string): void {
    this.#greeted.delete(connection);
    this.#takePieces.delete(connection);
    this.#arriving.delete(connection);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#deferredPoll?.stop();
    this.#unlist();
    for (const line of this.#near.values()) line.close();
    this.#near.clear();
    this.#outbox.close();
    this.#socket.close();
    this.#domain.release();
  }

  #known(publicKey: string): string | undefined {
    const name = this.#options.allowed.nameOf(publicKey);
    if (name === undefined) this.#refusedNear++;
    return name;
  }

  #accept(connection: string, line: InProcessChannel): InProcessReceiver {
    this.#near.set(connection, line);
    return {
      take: (frames) => {
        if (this.#near.get(connection) === line) this.#take(connection, frames);
      },
      gone: () => {
        if (this.#near.delete(connection)) this.#lost(connection);
      },
    };
  }

  #take(connection: string, frames: readonly Buffer[]): void {
    if (this.#closed) return;
    startIterationTimer();
    const head = this.#options.words.read(frames[0]);
    if (head === undefined) {
      this.#dropped++;
      return;
    }
    try {
      if (isHello(head)) this.#greet(connection, head);
      else if (head.t === 'takes-pieces') this.#agreeOnPieces(connection);
      else if (head.t === 'pieces' || head.t === 'piece')
        this.#takePiece(connection, head, frames[1]);
      else if (!this.#greeted.has(connection)) this.#dropped++;
      else this.#options.onMessage(connection, head, frames.slice(1));
    } catch (error) {
      // One malformed message must not stop the server for all clients.
      this.#dropped++;
      this.#options.log.warn({ err: error, kind: head.t }, 'a message could not be handled');
    }
  }

  #agreeOnPieces(connection: string): void {
    this.#takePieces.add(connection);
    this.#outbox.send([Buffer.from(connection, 'latin1'), CHUNKING_ANNOUNCEMENT]);
  }

  #takePiece(connection: string, head: WireMessageHead, piece: Buffer | undefined): void {
    if (head.t === 'pieces') {
      for (const [other, { heardAt }] of this.#arriving)
        if (other === connection || performance.now() - heardAt > ABANDONED_MS)
          this.#arriving.delete(other);
      const arriving = ChunkAssembler.announced(head);
      if (arriving === undefined) this.#dropped++;
      else this.#arriving.set(connection, arriving);
    }
    this.#options.onPiece?.(connection);
    const whole = this.#arriving.get(connection)?.add(piece);
    if (whole === undefined) return;
    this.#arriving.delete(connection);
    this.#take(connection, whole);
  }

  #greet(connection: string, hello: WireMessageHead & { v: number }): void {
    if (hello.v > WIRE_FORMAT || hello.v < 1) {
      const message = `wire format ${hello.v} is not supported; the newest is ${WIRE_FORMAT}`;
      this.#options.log.warn({ v: hello.v }, message);
      this.send(connection, { t: 'refused', code: 'format-version', message });
      this.#dropped++;
      this.forget(connection);
      return;
    }
    if (this.#options.onHello(connection, hello)) this.#greeted.add(connection);
    else this.#greeted.delete(connection);
  }

  #lost(connection: string): void {
    const wasGreeted = this.#greeted.has(connection);
    this.forget(connection);
    if (wasGreeted) this.#options.onGone(connection);
  }
}

function isHello(head: WireMessageHead): head is WireMessageHead & { v: number } {
  return head.t === 'hello' || head.t === 'peer-hello';
}
