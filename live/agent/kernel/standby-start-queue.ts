import { availableParallelism } from 'node:os';
import type { KernelLimits } from './limits.ts';

/**
 * Lets the standbys of a host start a few at a time. A host that comes back may have hundreds: if
 * all started at once, all would miss their time limit together, and would be started again.
 */
export class StandbyStartQueue {
  readonly #max: number;
  readonly #slotMs: number;
  readonly #waiting = new Set<() => void>();
  readonly #starting = new Set<() => void>();

  constructor(limits: Pick<KernelLimits, 'standbysAtOnce' | 'standbyTurnMs'>) {
    this.#max = limits.standbysAtOnce || availableParallelism();
    this.#slotMs = limits.standbyTurnMs;
  }

  /** Runs `start` when a slot is free, or as soon as `hurry` is aborted. */
  async run(hurry: AbortSignal, start: () => Promise<void>): Promise<void> {
    const slot = await new Promise<() => void>((resolve) => {
      const begin = (): void => {
        if (!this.#waiting.delete(begin)) return;
        this.#starting.add(begin);
        resolve(begin);
      };
      this.#waiting.add(begin);
      if (hurry.aborted || this.#starting.size < this.#max) begin();
      else hurry.addEventListener('abort', begin, { once: true });
    });
    // Free the slot after a timeout: a user's hanging startup file must not block other starts.
    const late = setTimeout(() => this.#end(slot), this.#slotMs);
    try {
      await start();
    } finally {
      clearTimeout(late);
      this.#end(slot);
    }
  }

  #end(slot: () => void): void {
    this.#starting.delete(slot);
    const [next] = this.#waiting;
    if (this.#starting.size < this.#max) next?.();
  }
}
