/** Lets callers wait for a condition on the gateway's memory, without polling it. */
export class ConditionWaiters {
  readonly #checks = new Set<() => void>();
  #isDue = false;

  /**
   * Resolves with true once `holds()` is true, or with false after `ms` or when `signal` aborts.
   */
  until(holds: () => boolean, ms?: number, signal?: AbortSignal): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', end);
        this.#checks.delete(check);
        resolve(holds());
      };
      const check = (): void => {
        if (holds() || signal?.aborted) end();
      };
      const timer = ms === undefined ? undefined : setTimeout(end, ms);
      signal?.addEventListener('abort', end);
      this.#checks.add(check);
      check();
    });
  }

  /** Schedules a check of all conditions, after the caller's synchronous work has finished. */
  changed(): void {
    if (this.#checks.size === 0 || this.#isDue) return;
    this.#isDue = true;
    queueMicrotask(() => {
      this.#isDue = false;
      for (const check of this.#checks) check();
    });
  }
}
