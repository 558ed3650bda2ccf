import { TurnsByKey } from '../../turns-by-key.ts';
import type { HttpLimits } from '../http/limits.ts';
import { type ApiContext, Refusal } from '../http/responses.ts';

/**
 * A small request can ask for a large file, which then stays in memory until its client has read
 * it. So each user gets a few files at a time, and the other requests of this user wait.
 */
export class FileTurns {
  readonly #limits: Pick<HttpLimits, 'filesAtOnce' | 'filesWaiting' | 'stalledMs'>;
  readonly #turns: TurnsByKey<string>;

  constructor(limits: Pick<HttpLimits, 'filesAtOnce' | 'filesWaiting' | 'stalledMs'>) {
    this.#limits = limits;
    this.#turns = new TurnsByKey(limits.filesAtOnce);
  }

  /**
   * Has `answer` made when it is the user's turn, which lasts until the client has all of it.
   * @throws Refusal 429 when too many wait already
   */
  async take(context: ApiContext, answer: () => Promise<Response>): Promise<Response> {
    const user = context.get('user').id;
    const { outgoing } = context.env;
    const { filesAtOnce, filesWaiting, stalledMs } = this.#limits;
    if (this.#turns.count(user) >= filesAtOnce + filesWaiting)
      throw new Refusal(429, 'Too many files are asked for at once');
    return new Promise((resolve, reject) => {
      const turn = async (): Promise<void> => {
        if (outgoing.destroyed) throw new Refusal(400, 'The client has gone');
        await answer().then(resolve, reject);
        if (outgoing.destroyed) return;
        // Without a listener the connection of a client that reads nothing is closed then.
        outgoing.setTimeout(stalledMs);
        await new Promise((closed) => outgoing.once('close', closed));
      };
      this.#turns.run(user, turn).catch(reject);
    });
  }
}
