import { randomUUID } from 'node:crypto';
import { WebSocket } from 'ws';
import { NbosError } from '../../core/errors.ts';
import { parseHeader, parseObject } from '../protocol/jupyter/json-fields.ts';
import type { Channel, JupyterMessage, MessageHeader } from '../protocol/jupyter/message.ts';
import { decodeV1, encodeV1, V1_SUBPROTOCOL } from '../protocol/jupyter/websocket-v1.ts';
import type { NotebookIdentity } from '../protocol/notebook/notebook-identity.ts';
import type { AdminClient } from './admin-client.ts';
import { tlsTrustOptions } from './certificate-trust.ts';
import { DuplicateMessageFilter } from './duplicate-messages.ts';

/**
 * Timeout for creating a kernel. The gateway may wait up to a minute for hosts before it answers.
 */
export const KERNEL_CREATE_TIMEOUT_MS = 90_000;
const HANDSHAKE_MS = 10_000;
/** With two gateways, a connection whose ping is unanswered this long is closed, to fail over. */
const PING_MS = 3_000;
const RETRY_MS = 200;
const MAX_RETRY_MS = 5_000;
/** How long to keep reconnecting to an unreachable gateway before reporting the kernel as lost. */
const AWAY_MS = 60_000;
/** Most outgoing messages that are queued while disconnected. Further messages are dropped. */
const MAX_WAITING = 10_000;

interface Outgoing {
  readonly frame: Buffer;
  /** msg_id of an execute_request; '' for other messages */
  readonly cell: string;
  /** msg_id of the previous execute_request, if that was unanswered when this one was sent */
  readonly behind: string;
}

/** Callbacks through which a `RemoteKernel` delivers messages and reports the kernel's loss. */
export interface KernelListener {
  onMessage(channel: Channel, message: JupyterMessage, header: MessageHeader): void;
  /** The kernel or the gateway is gone for good. */
  onLost(error: NbosError): void;
}

/** Options for creating a kernel on a gateway with `RemoteKernel.create`. */
export interface RemoteKernelOptions extends Partial<KernelListener> {
  /** name of the Jupyter kernelspec to start; by default the gateway chooses */
  spec?: string | undefined;
  /** environment variables for the new kernel, with names that begin with KERNEL_ */
  env: Record<string, string>;
  /** notebook that the kernel belongs to */
  path?: string | undefined;
  /** how long to keep reconnecting before the kernel is given up; a minute by default */
  awayMs?: number;
  /**
   * A key that links a kernel to its replacement after a restart. The next kernel created with the
   * same key inherits the GPU count that the user set with `%gpus`.
   */
  successor?: string;
  /** identifies the notebook's file, for a gateway that cannot see it */
  notebook?: NotebookIdentity | undefined;
  /** the kernel is needed for a moment, so no retained kernel is deleted to make room for it */
  temporary?: boolean;
}

/**
 * A client for one kernel of a gateway. It creates the kernel over REST, and talks to it over a
 * WebSocket with the v1 framing, which reconnects automatically.
 */
export class RemoteKernel {
  readonly id: string;
  /** session id of our connection; messages may carry other session ids */
  readonly session = randomUUID();
  readonly #listener: Partial<KernelListener>;
  readonly #client: AdminClient;
  /** id of the kernel's session in /api/sessions; '' if the kernel has no session */
  readonly #jupyterSession: string;
  readonly #awayMs: number;
  readonly #successor: string;
  #socket: WebSocket | undefined;
  #waiting: Outgoing[] = [];
  /**
   * Unanswered execute_requests. They are resent after a reconnect, because a gateway that exited
   * may not have read them. The gateway deduplicates them, so no cell runs twice.
   */
  readonly #unanswered = new Map<string, Outgoing>();
  /** msg_id of the latest execute_request, until its reply */
  #lastCell = '';
  readonly #received = new DuplicateMessageFilter();
  #wasDisconnected = false;
  /** The latest `input()` prompt. Its answer is sent again if the gateway repeats the prompt. */
  #prompt: { id: string; header: Uint8Array; answer?: JupyterMessage } | undefined;
  /** An interrupt that was requested while the gateway was unreachable. */
  #pendingInterrupt: { mayShutDown: boolean } | undefined;
  #awaySince = 0;
  #retry: NodeJS.Timeout | undefined;
  #closed = false;

  private constructor(
    client: AdminClient,
    id: string,
    jupyterSession: string,
    wanted: RemoteKernelOptions,
  ) {
    this.#listener = wanted;
    this.#awayMs = wanted.awayMs ?? AWAY_MS;
    this.#successor = wanted.successor ?? '';
    this.#client = client;
    this.id = id;
    this.#jupyterSession = jupyterSession;
  }

  /**
   * Creates a kernel and connects to it.
   * @throws NbosError with the gateway's error
   */
  static async create(client: AdminClient, wanted: RemoteKernelOptions): Promise<RemoteKernel> {
    const { id, jupyterSession } = await made(client, wanted);
    const kernel = new RemoteKernel(client, id, jupyterSession, wanted);
    try {
      await kernel.#connect();
    } catch (error) {
      await kernel.close().catch(() => undefined);
      throw error;
    }
    return kernel;
  }

  /** Connects to a kernel that exists. `disconnect` leaves the kernel and its cells as they are. */
  static async attach(
    client: AdminClient,
    id: string,
    listener: KernelListener,
  ): Promise<RemoteKernel> {
    const kernel = new RemoteKernel(client, id, '', { ...listener, env: {} });
    await kernel.#connect().catch((error: unknown) => {
      kernel.disconnect();
      throw error;
    });
    return kernel;
  }

  /** Like `close(true)`, for a kernel that another process has created. */
  static discard(client: AdminClient, id: string, successor: string): Promise<void> {
    return new RemoteKernel(client, id, '', { env: {}, successor }).close(true);
  }

  /** Whether the connection was ever lost, so that the gateway may have dropped messages. */
  get wasDisconnected(): boolean {
    return this.#wasDisconnected;
  }

  send(channel: Channel, given: JupyterMessage): void {
    const message = channel === 'stdin' ? this.#asAnswer(given) : given;
    const header = channel === 'shell' ? parseHeader(message.header) : undefined;
    const cell = header?.msg_type === 'execute_request' ? header.msg_id : '';
    const outgoing = { frame: encodeV1(channel, message), cell, behind: cell && this.#lastCell };
    this.#lastCell = cell || this.#lastCell;
    if (this.#socket?.readyState === WebSocket.OPEN) this.#transmit(this.#socket, outgoing);
    else if (this.#waiting.length < MAX_WAITING) this.#waiting.push(outgoing);
  }

  /** Names the prompt in an answer, so that the agent can drop a repeated answer. */
  #asAnswer(message: JupyterMessage): JupyterMessage {
    const prompt = this.#prompt;
    if (prompt === undefined) return message;
    const named = parseHeader(message.parent);
    if (named?.msg_type === 'input_request' && named.msg_id !== prompt.id) return message;
    prompt.answer = { ...message, parent: prompt.header };
    return prompt.answer;
  }

  #transmit(socket: WebSocket, outgoing: Outgoing): void {
    if (outgoing.cell !== '') this.#unanswered.set(outgoing.cell, outgoing);
    socket.send(outgoing.frame);
  }

  /**
   * Interrupts the kernel. Set `mayShutDown` if this may be the interrupt that Jupyter sends before
   * each shutdown, which must not stop cells that are meant to outlive the client. While the
   * gateway is unreachable, an interrupt of unanswered cells is sent after the reconnect.
   */
  async interrupt(mayShutDown = false): Promise<void> {
    if (this.#waiting.some(({ cell }) => cell !== '')) {
      this.#pendingInterrupt = { mayShutDown };
      return;
    }
    const query = mayShutDown ? '?may_shut_down' : '';
    await this.#client.send(`/api/kernels/${this.id}/interrupt${query}`, { method: 'POST' });
  }

  async restart(): Promise<void> {
    await this.#client.send(`/api/kernels/${this.id}/restart`, {
      method: 'POST',
      timeoutMs: KERNEL_CREATE_TIMEOUT_MS,
    });
  }

  async rename(path: string): Promise<void> {
    await this.#client.send(`/nbos/kernels/${this.id}/rename`, { method: 'POST', body: { path } });
  }

  /**
   * Shuts the kernel down, and succeeds if it is already gone. With `isFinal`, the gateway does not
   * keep the kernel's variables for when the notebook is reopened.
   */
  close(isFinal = false): Promise<void> {
    const kernel = `/api/kernels/${this.id}`;
    if (isFinal)
      return this.#end(`${kernel}?final&successor=${encodeURIComponent(this.#successor)}`);
    return this.#end(
      this.#jupyterSession === '' ? kernel : `/api/sessions/${this.#jupyterSession}`,
    );
  }

  /**
   * Disconnects, and tells the gateway that the user's client is gone. If the kernel belongs to a
   * notebook, its cells keep running.
   */
  abandon(): Promise<void> {
    return this.#end(`/api/kernels/${this.id}?gone`);
  }

  disconnect(): void {
    this.#closed = true;
    clearTimeout(this.#retry);
    this.#socket?.terminate();
  }

  async #end(path: string): Promise<void> {
    if (this.#closed) return;
    this.disconnect();
    await this.#client.send(path, { method: 'DELETE' }).catch((error: unknown) => {
      if (!(error instanceof NbosError) || error.code !== 'kernel-unknown') throw error;
    });
  }

  #connect(): Promise<void> {
    const { url, token } = this.#client;
    const at = `${url.replace(/^http/, 'ws')}/api/kernels/${this.id}/channels`;
    const query = `session_id=${this.session}${this.#wasDisconnected ? '&reconnect' : ''}`;
    const socket = new WebSocket(`${at}?${query}`, [V1_SUBPROTOCOL], {
      ...tlsTrustOptions(url),
      headers: token === '' ? {} : { authorization: `token ${token}` },
      perMessageDeflate: false,
      handshakeTimeout: HANDSHAKE_MS,
      maxPayload: 0,
    });
    this.#socket = socket;
    socket.on('message', (data: Buffer) => this.#receive(data));
    socket.on('close', () => this.#away(socket));
    if (this.#client.isOneOfTwo) endWhenSilent(socket);
    return new Promise((resolve, reject) => {
      socket.once('open', () => {
        this.#awaySince = 0;
        for (const outgoing of this.#waiting.splice(0)) this.#transmit(socket, asLate(outgoing));
        const pending = this.#pendingInterrupt;
        this.#pendingInterrupt = undefined;
        if (pending) this.interrupt(pending.mayShutDown).catch(() => undefined);
        resolve();
      });
      socket.on('error', (error) =>
        reject(new NbosError('gateway-unreachable', `${url}: ${error.message}`, 'Try again.')),
      );
      socket.once('unexpected-response', (_request, response) => {
        response.resume();
        const gone = response.statusCode === 404;
        const message = `${url} answered ${response.statusCode} for kernel ${this.id}`;
        const error = new NbosError(gone ? 'kernel-unknown' : 'request-refused', message);
        if (gone) this.#giveUp(error);
        reject(error);
        socket.terminate();
      });
    });
  }

  #receive(data: Buffer): void {
    try {
      const { channel, message } = decodeV1(data);
      const header = parseHeader(message.header);
      if (channel === 'shell' && this.#unanswered.size > 0) {
        const answered = parseHeader(message.parent)?.msg_id ?? '';
        this.#unanswered.delete(answered);
        if (answered === this.#lastCell) this.#lastCell = '';
      }
      if (header === undefined) return;
      const isNew = this.#received.add(message, header);
      if (channel === 'stdin' && isNew)
        this.#prompt = { id: header.msg_id, header: message.header };
      else if (header.msg_id === this.#prompt?.id && this.#prompt.answer)
        this.send('stdin', this.#prompt.answer);
      if (isNew || (!this.#wasDisconnected && channel !== 'stdin'))
        this.#listener.onMessage?.(channel, message, header);
    } catch (error) {
      // Skip a malformed frame: later ones may be valid.
      if (!(error instanceof NbosError)) throw error;
    }
  }

  #away(socket: WebSocket): void {
    if (this.#closed || socket !== this.#socket) return;
    this.#wasDisconnected = true;
    this.#waiting.unshift(...this.#unanswered.values());
    this.#unanswered.clear();
    this.#client.switchGateway();
    const now = performance.now();
    this.#awaySince ||= now;
    const awayMs = now - this.#awaySince;
    if (awayMs > this.#awayMs) {
      const message = `${this.#client.url} was away for ${this.#awayMs / 1000} s`;
      this.#giveUp(new NbosError('gateway-unreachable', message, 'Start it again.'));
      return;
    }
    const wait = Math.min(MAX_RETRY_MS, Math.max(RETRY_MS, awayMs / 10));
    this.#retry = setTimeout(() => void this.#connect().catch(() => undefined), wait);
  }

  #giveUp(error: NbosError): void {
    if (this.#closed) return;
    this.#closed = true;
    clearTimeout(this.#retry);
    this.#listener.onLost?.(error);
  }
}

/** Names a delayed cell's predecessor, so that the cell does not run if that has failed since. */
function asLate(outgoing: Outgoing): Outgoing {
  const { frame, behind } = outgoing;
  if (behind === '') return outgoing;
  const { channel, message } = decodeV1(frame);
  const given = parseObject(message.metadata) ?? {};
  const marked = { ...given, nbos: { ...Object(given['nbos']), behind } };
  const metadata = Buffer.from(JSON.stringify(marked));
  return { ...outgoing, frame: encodeV1(channel, { ...message, metadata }) };
}

function endWhenSilent(socket: WebSocket): void {
  let isHeard = true;
  socket.on('pong', () => {
    isHeard = true;
  });
  const timer = setInterval(() => {
    if (socket.readyState !== WebSocket.OPEN) return;
    if (!isHeard) return socket.terminate();
    isHeard = false;
    socket.ping();
  }, PING_MS);
  socket.once('close', () => clearInterval(timer));
}

/** Creates the kernel first, because only that request takes `env`, and then its session. */
async function made(
  client: AdminClient,
  { spec, env, path, successor, notebook, temporary }: RemoteKernelOptions,
): Promise<{ id: string; jupyterSession: string }> {
  const post = { method: 'POST', timeoutMs: KERNEL_CREATE_TIMEOUT_MS };
  const body = { name: spec, env, successor, notebook, temporary };
  const { id } = await client.json<{ id: string }>('/api/kernels', { ...post, body });
  if (path === undefined) return { id, jupyterSession: '' };
  const named = { path, name: path.split('/').at(-1)!, type: 'notebook', kernel: { id } };
  const session = await client.json<{ id: string }>('/api/sessions', { ...post, body: named });
  return { id, jupyterSession: session.id };
}
