import { KeyedQueue } from '../../../util/async/keyed-queue.ts';
import type { HttpLimits } from '../http/limits.ts';
import { type ApiContext, HttpError } from '../http/responses.ts';

/**
 * Limits each user's concurrent file requests, and queues the rest. A small request can load a
 * large file, which stays in memory until the client has read it.
 */
export class FileRequestQueue {
  readonly #limits: Pick<HttpLimits, 'filesAtOnce' | 'filesWaiting' | 'stalledMs'>;
  readonly #queue: KeyedQueue<string>;

  constructor(limits: Pick<HttpLimits, 'filesAtOnce' | 'filesWaiting' | 'stalledMs'>) {
    this.#limits = limits;
    this.#queue = new KeyedQueue(limits.filesAtOnce);
  }

  /**
   * Runs `answer` in one of the user's slots, which is held until the response is fully sent.
   * @throws HttpError 429 if the user's queue is full
   */
  async take(context: ApiContext, answer: () => Promise<Response>): Promise<Response> {
    const user = context.get('user').id;
    const { outgoing } = context.env;
    const { filesAtOnce, filesWaiting, stalledMs } = this.#limits;
    if (this.#queue.count(user) >= filesAtOnce + filesWaiting)
      throw new HttpError(429, 'Too many file requests at once');
    return new Promise((resolve, reject) => {
      const task = async (): Promise<void> => {
        if (outgoing.destroyed) throw new HttpError(400, 'The client has gone');
        await answer().then(resolve, reject);
        if (outgoing.destroyed) return;
        // With no timeout listener, Node closes the connection of a client that stops reading.
        outgoing.setTimeout(stalledMs);
        await new Promise((closed) => outgoing.once('close', closed));
      };
      this.#queue.run(user, task).catch(reject);
    });
  }
}
