/** Timers driven by the agent's ticks. They never fire once the replica is no longer ticked. */
export class TickTimers {
  readonly #now: () => number;
  #waiting: { readonly at: number; resume(): void }[] = [];

  constructor(now: () => number) {
    this.#now = now;
  }

  now(): number {
    return this.#now();
  }

  /** Resolves in the first tick after so many ms. */
  wait(ms: number): Promise<void> {
    return new Promise((resume) => this.#waiting.push({ at: this.#now() + ms, resume }));
  }

  get isBusy(): boolean {
    return this.#waiting.length > 0;
  }

  tick(): void {
    if (this.#waiting.length === 0) return;
    const now = this.#now();
    const due = this.#waiting.filter(({ at }) => at <= now);
    this.#waiting = this.#waiting.filter(({ at }) => at > now);
    for (const { resume } of due) resume();
  }
}
