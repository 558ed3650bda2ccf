import type { Agents } from '../links.ts';

const MARK_BYTES = 2 ** 20;
/** A request also fails when its link ends, which frees what waited on the link. */
const MARK_MS = 600_000;

/** Bytes of each user's messages that may still wait on a link, because links never refuse any. */
export class Undelivered {
  readonly #links: Agents;
  readonly #byUser = new Map<string, number>();
  /** by host and user: sent since the last mark */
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
    // A link keeps its order, so the answer to any request shows that all before it has arrived.
    this.#links.request(host, { t: 'list-pooled' }, MARK_MS).then(arrived, arrived);
  }
}
