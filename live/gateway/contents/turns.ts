import type { HttpLimits } from '../http/limits.ts';
import { type ApiContext, Refusal } from '../http/responses.ts';

interface Turns {
  running: number;
  waiting: (() => void)[];
}

/**
 * A small request can ask for a large file, which then stays in memory until its client has read
 * it. So each user gets a few files at a time, and the other requests of this user wait.
 */
export class FileTurns {
  readonly #limits: Pick<HttpLimits, 'filesAtOnce' | 'filesWaiting' | 'stalledMs'>;
  readonly #users = new Map<string, Turns>();

  constructor(limits: Pick<HttpLimits, 'filesAtOnce' | 'filesWaiting' | 'stalledMs'>) {
    this.#limits = limits;
  }

  /**
   * Has `answer` made when it is the user's turn, which lasts until the client has all of it.
   * @throws Refusal 429 when too many wait already
   */
  async take(context: ApiContext, answer: () => Promise<Response>): Promise<Response> {
    const user = context.get('user').id;
    const { outgoing } = context.env;
    await this.#begin(user);
    try {
      if (outgoing.destroyed) throw new Refusal(400, 'The client has gone');
      return await answer();
    } finally {
      if (outgoing.destroyed) this.#end(user);
      else {
        // Without a listener the connection of a client that reads nothing is closed then.
        outgoing.setTimeout(this.#limits.stalledMs);
        outgoing.once('close', () => this.#end(user));
      }
    }
  }

  async #begin(user: string): Promise<void> {
    const { filesAtOnce, filesWaiting } = this.#limits;
    const turns = this.#users.get(user) ?? { running: 0, waiting: [] };
    this.#users.set(user, turns);
    if (turns.running < filesAtOnce) turns.running++;
    else if (turns.waiting.length < filesWaiting)
      await new Promise<void>((go) => turns.waiting.push(go));
    else throw new Refusal(429, 'Too many files are asked for at once');
  }

  #end(user: string): void {
    const turns = this.#users.get(user)!;
    const next = turns.waiting.shift();
    // The turn goes on to who waits.
    if (next !== undefined) next();
    else if (--turns.running === 0) this.#users.delete(user);
  }
}
