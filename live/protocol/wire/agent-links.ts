import type { Logger } from 'pino';
import type { KeyPair } from '../keys/keys.ts';
import type { KeyAuthorizer } from '../keys/zap-authentication.ts';
import { HOST_ANSWER_TIMEOUT_MS } from '../limit-definitions.ts';
import type { WireMessageHead } from './codec.ts';
import type { InProcessTransport } from './in-process-transport.ts';
import { type DeferredEndpoint, type LinkRejectionCounts, LinkServer } from './link-server.ts';
import { agentMessageValidator } from './message-fields.ts';
import type {
  AgentHello,
  AgentNotification,
  AnswerTo,
  GatewayNotification,
  NotificationBatch,
  RequestKind,
  RequestOf,
} from './messages.ts';
import { RequestTracker, type WireAnswer } from './request-tracker.ts';

/** Settings and callbacks for the gateway's connections to the hosts' agents. */
export interface AgentLinksOptions {
  /** tcp endpoint to listen on */
  endpoint: string;
  deferred?: DeferredEndpoint | undefined;
  keys: KeyPair;
  allowed: KeyAuthorizer;
  log: Logger;
  /** Default timeout of a request. */
  answerMs?: number;
  nearby?: InProcessTransport | undefined;
  /** Returns why the agent's claimed identity is rejected, or '' to accept it. */
  refusal?: (hello: AgentHello) => string;
  /**
   * An agent has connected or reconnected. The kernel reports in `hello` replace its earlier ones.
   */
  onHello(host: string, hello: AgentHello): void;
  /** Receives each one-way message (notice) that an agent sends after its hello, in order. */
  onNotice(host: string, notice: AgentNotification, frames: readonly Buffer[]): void;
  /**
   * Called for every message from the host, including answers, as a sign that the host is alive.
   */
  onHeard?(host: string): void;
  /** The link to a host has ended. Often a loss shows only as missing heartbeats instead. */
  onLost(host: string): void;
}

/** The gateway's links to all agents, by host. */
export class AgentLinks {
  readonly #options: AgentLinksOptions;
  readonly #requests = new RequestTracker();
  /** Connection id by host. */
  readonly #connections = new Map<string, string>();
  /** Host by connection id. */
  readonly #hosts = new Map<string, string>();
  #server: LinkServer | undefined;

  constructor(options: AgentLinksOptions) {
    this.#options = options;
  }

  /** Starts listening for agents. Throws `port-taken` if the endpoint cannot be bound. */
  async open(): Promise<this> {
    const { endpoint, keys, allowed, log, nearby } = this.#options;
    this.#server = await LinkServer.listen({
      endpoint,
      keys,
      allowed,
      log,
      nearby,
      words: agentMessageValidator,
      deferred: this.#options.deferred,
      onHello: (connection, head) =>
        head.t === 'hello' && this.#hello(connection, head as unknown as AgentHello),
      onMessage: (connection, head, frames) => this.#message(connection, head, frames),
      onPiece: (connection) => {
        const host = this.#hosts.get(connection);
        if (host !== undefined) this.#options.onHeard?.(host);
      },
      onGone: (connection) => this.#gone(connection),
    });
    return this;
  }

  #hello(connection: string, hello: AgentHello): boolean {
    const { host } = hello;
    const refusal = this.#options.refusal?.(hello) ?? '';
    if (refusal !== '') {
      this.#server?.refuse(connection, 'key-invalid', refusal);
      return false;
    }
    if (this.#connections.get(host) !== connection) this.drop(host);
    this.#connections.set(host, connection);
    this.#hosts.set(connection, host);
    this.#options.onHello(host, hello);
    return true;
  }

  #message(connection: string, head: WireMessageHead, frames: readonly Buffer[]): void {
    const host = this.#hosts.get(connection);
    if (host === undefined) return;
    if (head.t === 'output-mark') {
      this.#send(host, head);
      return;
    }
    const { onHeard, onNotice, log } = this.#options;
    onHeard?.(host);
    for (const notice of noticesOf(head))
      try {
        onNotice(host, notice, frames);
      } catch (error) {
        // Keep going: the remaining notices may be about other kernels.
        log.error({ err: error, host, notice: notice.t }, 'a notice could not be handled');
      }
    if (head.t === 'answer') this.#requests.settle(host, head as WireAnswer);
  }

  #gone(connection: string): void {
    const host = this.#hosts.get(connection);
    if (host === undefined) return;
    this.#hosts.delete(connection);
    this.#connections.delete(host);
    this.#requests.failAll(host);
    this.#options.onLost(host);
  }

  get endpoint(): string {
    return this.#server?.endpoint ?? this.#options.endpoint;
  }

  get counts(): LinkRejectionCounts {
    return this.#server?.counts ?? { refused: 0, dropped: 0 };
  }

  /** Ids of the hosts whose agents have connected and are not known to have disconnected. */
  hosts(): string[] {
    return [...this.#connections.keys()];
  }

  connected(host: string): boolean {
    return this.#connections.has(host);
  }

  /**
   * Sends a request and resolves with the answer's value. Rejects with the
   * agent's error, `link-timeout` or `link-lost`.
   */
  request<Kind extends RequestKind>(
    host: string,
    request: RequestOf<Kind>,
    timeoutMs = this.#options.answerMs ?? HOST_ANSWER_TIMEOUT_MS,
  ): Promise<AnswerTo<Kind>> {
    const asked = { ...request, takesNotices: true } as const;
    const answer = this.#requests.ask(host, asked, (head) => this.#send(host, head), timeoutMs);
    return answer as Promise<AnswerTo<Kind>>;
  }

  /**
   * Sends a one-way message to a host. If the host is not connected, drops it and returns false.
   */
  notify(host: string, notice: GatewayNotification, frames: readonly Uint8Array[] = []): boolean {
    return this.#send(host, notice, frames);
  }

  /** Tells a host that its key was revoked, and forgets the host. */
  dropRevoked(host: string): void {
    const connection = this.#connections.get(host);
    this.drop(host);
    if (connection !== undefined)
      this.#server?.refuse(connection, 'key-invalid', `the key of ${host} was revoked`);
  }

  /** Forgets a host that missed its heartbeats: fails its requests and ignores its messages. */
  drop(host: string): void {
    const connection = this.#connections.get(host);
    if (connection === undefined) return;
    this.#connections.delete(host);
    this.#hosts.delete(connection);
    this.#server?.forget(connection);
    this.#requests.failAll(host);
  }

  close(): void {
    for (const host of this.#connections.keys()) this.#requests.failAll(host);
    this.#server?.close();
  }

  #send(host: string, head: WireMessageHead, frames: readonly Uint8Array[] = []): boolean {
    const connection = this.#connections.get(host);
    if (connection === undefined) return false;
    this.#server?.send(connection, head, frames);
    return true;
  }
}

/**
 * Extracts an agent's one-way messages (notices) from a message, which may be a batch. Skips
 * batched items that are malformed or are not notices.
 */
function noticesOf(head: WireMessageHead): AgentNotification[] {
  if (head.t !== 'many' && head.t !== 'answer') return [head as unknown as AgentNotification];
  const { notices } = head as unknown as NotificationBatch;
  if (!Array.isArray(notices)) return [];
  return notices.filter(
    (each) =>
      !['many', 'hello', 'answer', 'output-mark'].includes(
        agentMessageValidator.check(each)?.t ?? 'many',
      ),
  );
}
