import type { Agents } from '../links.ts';

const MARK_BYTES = 2 ** 20;
/** Timeout of a marker request. It also fails when the link closes, which frees the queue. */
const MARK_MS = 600_000;

/** Counts each user's message bytes that may still be queued on links, which have no limit. */
export class Undelivered {
  readonly #links: Agents;
  readonly #byUser = new Map<string, number>();
  /** by host and user: bytes sent since the last marker request */
  readonly #unmarked = new Map<string, number>();

  constructor(links: Agents) {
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
    // Links are ordered, so the answer to this marker shows that all earlier messages arrived.
    this.#links.request(host, { t: 'list-pooled' }, MARK_MS).then(arrived, arrived);
  }
}
