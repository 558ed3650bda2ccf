import pLimit, { type LimitFunction } from 'p-limit';

/** One queue of work for each key, such as a kernel or a user. An empty queue takes no memory. */
export class KeyedQueue<Key> {
  readonly #atOnce: number;
  readonly #queues = new Map<Key, { limit: LimitFunction; open: Set<Promise<unknown>> }>();

  constructor(atOnce = 1) {
    this.#atOnce = atOnce;
  }

  /** Runs `work` after the earlier work of this key, whether that succeeded or failed. */
  run<Result>(key: Key, work: () => Promise<Result>): Promise<Result> {
    const queue = this.#queues.get(key) ?? { limit: pLimit(this.#atOnce), open: new Set() };
    this.#queues.set(key, queue);
    const result = queue.limit(work);
    const end = (): void => {
      queue.open.delete(result);
      if (queue.open.size === 0) this.#queues.delete(key);
    };
    queue.open.add(result);
    result.then(end, end);
    return result;
  }

  /** The number of running and waiting tasks in the queue of `key`. */
  count(key: Key): number {
    return this.#queues.get(key)?.open.size ?? 0;
  }

  /** Resolves when all work that runs or waits now has ended. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.#queues.values()].flatMap(({ open }) => [...open]));
  }
}
