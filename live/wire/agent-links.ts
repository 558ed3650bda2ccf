import type { Logger } from 'pino';
import { HOST_ANSWER_MS } from '../limits.ts';
import type { Head } from './codec.ts';
import type { KeyPair } from './keys.ts';
import { type LinkCounts, LinkServer } from './link-server.ts';
import type {
  AgentHello,
  AgentNotice,
  GatewayNotice,
  GatewayRequest,
  ManyNotices,
} from './messages.ts';
import type { Nearby } from './nearby.ts';
import { type Answer, Requests } from './requests.ts';
import { agentWords } from './vocabularies.ts';
import type { Gatekeeper } from './zap.ts';

export interface AgentLinksOptions {
  /** tcp endpoint to listen on */
  endpoint: string;
  keys: KeyPair;
  allowed: Gatekeeper;
  log: Logger;
  /** for the answer to a request that names no time of its own */
  answerMs?: number;
  nearby?: Nearby | undefined;
  /** Why an agent may not be the host that it says it is; '' when it may. */
  refusal?: (hello: AgentHello) => string;
  /** An agent came, or came back: its reports are the truth from here on. */
  onHello(host: string, hello: AgentHello): void;
  /** Anything else an agent says, in its order. */
  onNotice(host: string, notice: AgentNotice, frames: readonly Buffer[]): void;
  /** Any message came from the host, answers included. */
  onHeard?(host: string): void;
  /** The link of a host ended. Often this is seen only by its beats staying away. */
  onLost(host: string): void;
}

/** The gateway's links to all agents, by host. */
export class AgentLinks {
  readonly #options: AgentLinksOptions;
  readonly #requests = new Requests();
  /** by host */
  readonly #connections = new Map<string, string>();
  /** by connection */
  readonly #hosts = new Map<string, string>();
  #server: LinkServer | undefined;

  /** No host is linked before `open`. */
  constructor(options: AgentLinksOptions) {
    this.#options = options;
  }

  /** Throws `port-taken`. */
  async open(): Promise<this> {
    const { endpoint, keys, allowed, log, nearby } = this.#options;
    this.#server = await LinkServer.listen({
      ...{ endpoint, keys, allowed, log, nearby, words: agentWords },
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

  #message(connection: string, head: Head, frames: readonly Buffer[]): void {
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
        // The notices behind this one may be about other kernels.
        log.error({ err: error, host, notice: notice.t }, 'a notice could not be handled');
      }
    if (head.t === 'answer') this.#requests.settle(host, head as Answer);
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

  get counts(): LinkCounts {
    return this.#server?.counts ?? { refused: 0, dropped: 0 };
  }

  /** Hosts that said hello and are not known to be gone. */
  hosts(): string[] {
    return [...this.#connections.keys()];
  }

  connected(host: string): boolean {
    return this.#connections.has(host);
  }

  /**
   * Resolves with the answer's value: KernelReport[] of `report`, nothing of the others. Rejects
   * with what the agent refused it for, `link-timeout` or `link-lost`.
   */
  request(
    host: string,
    request: GatewayRequest,
    timeoutMs = this.#options.answerMs ?? HOST_ANSWER_MS,
  ): Promise<unknown> {
    const asked = { ...request, takesNotices: true } as const;
    return this.#requests.ask(host, asked, (head) => this.#send(host, head), timeoutMs);
  }

  /** False when there is no link to the host; it is not kept for later. */
  tell(host: string, notice: GatewayNotice, frames: readonly Uint8Array[] = []): boolean {
    return this.#send(host, notice, frames);
  }

  /** Forgets a host whose beats stayed away: its requests fail now, its messages count no more. */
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

  #send(host: string, head: Head, frames: readonly Uint8Array[] = []): boolean {
    const connection = this.#connections.get(host);
    if (connection === undefined) return false;
    this.#server?.send(connection, head, frames);
    return true;
  }
}

/** What is no notice, or says hello out of turn, is passed over. */
function noticesOf(head: Head): AgentNotice[] {
  if (head.t !== 'many' && head.t !== 'answer') return [head as unknown as AgentNotice];
  const { notices } = head as unknown as ManyNotices;
  if (!Array.isArray(notices)) return [];
  return notices.filter(
    (each) =>
      !['many', 'hello', 'answer', 'output-mark'].includes(agentWords.check(each)?.t ?? 'many'),
  );
}
