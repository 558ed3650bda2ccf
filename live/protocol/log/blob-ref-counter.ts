import type { StateUnit } from './entries.ts';
import { fileBlobsOf, inlineBytes } from './state-delta.ts';

/** Counts references to blob files, to track the bytes that only the undo history uses. */
export class BlobRefCounter {
  /** Total size of the blob files that the undo history uses and the current state does not. */
  pastFileBytes = 0;
  /** Approximate bytes that the undo history's units (groups of variables) add to a snapshot. */
  pastTableBytes = 0;
  readonly #counts = new Map<string, { current: number; past: number }>();

  add(unit: StateUnit | undefined, side: 'current' | 'past', by: 1 | -1): void {
    if (unit === undefined) return;
    if (side === 'past') this.pastTableBytes += by * inlineBytes({ units: [unit] });
    for (const { hash, bytes } of fileBlobsOf([unit])) {
      const count = this.#counts.get(hash) ?? { current: 0, past: 0 };
      if (count.current === 0 && count.past > 0) this.pastFileBytes -= bytes;
      count[side] += by;
      if (count.current === 0 && count.past > 0) this.pastFileBytes += bytes;
      if (count.current + count.past === 0) this.#counts.delete(hash);
      else this.#counts.set(hash, count);
    }
  }
}
