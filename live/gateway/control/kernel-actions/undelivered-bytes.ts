import type { AgentConnections } from '../agent-connections.ts';

const MARK_BYTES = 2 ** 20;
/**
 * Timeout of the request that confirms that earlier messages have reached a host. The request also
 * fails when the link closes, which frees the queued messages.
 */
const MARK_MS = 600_000;

/**
 * Counts the bytes of each user's messages that may still be queued on the connections to hosts.
 * Those queues have no limit of their own.
 */
export class UndeliveredByteCounter {
  readonly #links: AgentConnections;
  readonly #byUser = new Map<string, number>();
  /** by host and user: bytes sent since the last request that checks for their arrival */
  readonly #unmarked = new Map<string, number>();

  constructor(links: AgentConnections) {
    this.#links = links;
  }

  of(user: string): number {
    return this.#byUser.get(user) ?? 0;
  }

  sent(host: string, user: string, bytes: number): void {
    const key = `${host} ${user}`;
    const unmarked = (this.#unmarked.get(key) ?? 0) + bytes;
    this.#unmarked.set(key, unmarked < MARK_BYTES ? unmarked : 0);
    if (unmarked < MARK_BYTES) return;
    this.#byUser.set(user, this.of(user) + unmarked);
    const arrived = (): void => void this.#byUser.set(user, this.of(user) - unmarked);
    // Send a cheap request. Links are ordered, so its answer proves that earlier messages arrived.
    this.#links.request(host, { t: 'list-pooled' }, MARK_MS).then(arrived, arrived);
  }
}
