import { filesOf, inlineBytes } from './delta.ts';
import type { Unit } from './entries.ts';

/** Counts the references to blob files, to know at any time how much only past states take. */
export class BlobCounts {
  /** Size of the files that past units use and current units do not. */
  pastFileBytes = 0;
  /** Approximate size of the past units in a snapshot. */
  pastTableBytes = 0;
  readonly #counts = new Map<string, { current: number; past: number }>();

  add(unit: Unit | undefined, side: 'current' | 'past', by: 1 | -1): void {
    if (unit === undefined) return;
    if (side === 'past') this.pastTableBytes += by * inlineBytes({ units: [unit] });
    for (const { hash, bytes } of filesOf([unit])) {
      const count = this.#counts.get(hash) ?? { current: 0, past: 0 };
      if (count.current === 0 && count.past > 0) this.pastFileBytes -= bytes;
      count[side] += by;
      if (count.current === 0 && count.past > 0) this.pastFileBytes += bytes;
      if (count.current + count.past === 0) this.#counts.delete(hash);
      else this.#counts.set(hash, count);
    }
  }
}
