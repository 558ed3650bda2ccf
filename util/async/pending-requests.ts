import { setStallAwareTimeout } from './stall-aware-timeout.ts';

interface Asker<Answer> {
  resolve(answer: Answer): void;
  reject(error: Error): void;
}

/** Pending requests to a `Party`, such as a host, each with a timeout. */
export class PendingRequests<Party, Answer> {
  readonly #open = new Map<unknown, Asker<Answer> & { party: Party; timer: NodeJS.Timeout }>();

  /**
   * Registers a request, and resolves with its answer. Rejects with `late()` after `ms`, or with
   * whatever `send` throws. `id` must be unique among pending requests.
   */
  expect(
    party: Party,
    id: unknown,
    ms: number,
    late: () => Error,
    send?: () => void,
  ): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const timer = setStallAwareTimeout(() => this.take(party, id)?.reject(late()), ms);
      this.#open.set(id, { party, timer, resolve, reject });
      try {
        send?.();
      } catch (error) {
        this.take(party, id)?.reject(error as Error);
      }
    });
  }

  /**
   * Removes a pending request for the caller to settle. Undefined for a late or repeated answer.
   */
  take(party: Party, id: unknown): Asker<Answer> | undefined {
    const question = this.#open.get(id);
    if (question === undefined || question.party !== party) return undefined;
    this.#open.delete(id);
    clearTimeout(question.timer);
    return question;
  }

  /** Removes and returns all pending requests to the party `only`, or to every party if omitted. */
  takeAll(only?: Party): (Asker<Answer> & { party: Party })[] {
    const taken = [...this.#open].filter(([, { party }]) => only === undefined || party === only);
    for (const [id, { party }] of taken) this.take(party, id);
    return taken.map(([, question]) => question);
  }
}
