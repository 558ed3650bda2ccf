import type { KeyAuthorizer } from '../keys/zap-authentication.ts';

/** The receiving end of an in-process connection. */
export interface InProcessReceiver {
  take(frames: Buffer[]): void;
  /** Called when the other end has closed. */
  gone(): void;
}

/** A server that clients in the same process can reach without a socket. */
export interface InProcessServer {
  readonly allowed: KeyAuthorizer;
  /** Accepts a client. The returned end receives the client's messages. */
  accept(connection: string, line: InProcessChannel): InProcessReceiver;
}

type Frame = Uint8Array | string;

/**
 * One direction of an in-process connection. As with a socket, messages arrive in order and in a
 * later event loop iteration, so a sender is never re-entered.
 */
export class InProcessChannel {
  readonly #to: () => InProcessReceiver;
  #queue: Frame[][] = [];
  #closed = false;

  constructor(to: () => InProcessReceiver) {
    this.#to = to;
  }

  send(frames: Frame[]): void {
    if (this.#closed) return;
    if (this.#queue.push(frames) === 1) setImmediate(() => this.#deliver());
  }

  /** Delivers the queued messages, then notifies the other end. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    setImmediate(() => {
      this.#deliver();
      this.#to().gone();
    });
  }

  #deliver(): void {
    const queue = this.#queue;
    this.#queue = [];
    for (const frames of queue) this.#to().take(frames.map(bufferOf));
  }
}

/**
 * Registry of the servers in this process, by public key. Under `nbos up` the gateway and hosts
 * share a process and need neither sockets nor encryption. Keys are still checked.
 */
export class InProcessTransport {
  readonly #servers = new Map<string, InProcessServer>();
  #connections = 0;

  /** Registers a server, and returns a function that unregisters it. */
  add(publicKey: string, server: InProcessServer): () => void {
    this.#servers.set(publicKey, server);
    return () => {
      if (this.#servers.get(publicKey) === server) this.#servers.delete(publicKey);
    };
  }

  /**
   * Connects to the server with `serverKey` and returns the line for sending to it. Returns
   * 'refused' if it does not allow `publicKey`, and undefined if it is not in this process.
   */
  connect(
    serverKey: string,
    publicKey: string,
    end: InProcessReceiver,
  ): InProcessChannel | 'refused' | undefined {
    const server = this.#servers.get(serverKey);
    if (server === undefined) return undefined;
    if (server.allowed.nameOf(publicKey) === undefined) return 'refused';
    const back = new InProcessChannel(() => end);
    const far = server.accept(`near-${++this.#connections}`, back);
    return new InProcessChannel(() => far);
  }
}

function bufferOf(frame: Frame): Buffer {
  if (typeof frame === 'string') return Buffer.from(frame);
  return Buffer.from(frame.buffer, frame.byteOffset, frame.byteLength);
}
