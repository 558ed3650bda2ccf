interface Asker<Answer> {
  resolve(answer: Answer): void;
  reject(error: Error): void;
}

/** Questions that wait for an answer from a `Party`, such as a host, each with a time limit. */
export class OpenQuestions<Party, Answer> {
  readonly #open = new Map<unknown, Asker<Answer> & { party: Party; timer: NodeJS.Timeout }>();

  /**
   * Rejects with `late()` after `ms`, and with whatever `send` throws. No other open question may
   * have the same `id`.
   */
  expect(
    party: Party,
    id: unknown,
    ms: number,
    late: () => Error,
    send?: () => void,
  ): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.take(party, id)?.reject(late()), ms);
      this.#open.set(id, { party, timer, resolve, reject });
      try {
        send?.();
      } catch (error) {
        this.take(party, id)?.reject(error as Error);
      }
    });
  }

  /** Closes a question for the caller to settle. A late or repeated answer finds none. */
  take(party: Party, id: unknown): Asker<Answer> | undefined {
    const question = this.#open.get(id);
    if (question === undefined || question.party !== party) return undefined;
    this.#open.delete(id);
    clearTimeout(question.timer);
    return question;
  }

  /** The same for all questions to one party, or to all parties. */
  takeAll(only?: Party): (Asker<Answer> & { party: Party })[] {
    const taken = [...this.#open].filter(([, { party }]) => only === undefined || party === only);
    for (const [id, { party }] of taken) this.take(party, id);
    return taken.map(([, question]) => question);
  }
}
