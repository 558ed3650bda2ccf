import type { HistoryLimits, StateUnit } from './entries.ts';
import { fileBlobsOf, inlineBytes } from './state-delta.ts';

type Table = ReadonlyMap<string, StateUnit>;

/**
 * Most bytes that the undo history's inline blobs and file lists may add to a Raft snapshot. They
 * are limited because a snapshot is written in one piece.
 */
export const MAX_HISTORY_SNAPSHOT_BYTES = 8 * 2 ** 20;

/**
 * The byte budget for the undo history's past states. Data that a state shares with a state that is
 * already kept does not count against the budget.
 */
export class HistoryBudget {
  readonly #units: Set<StateUnit>;
  readonly #hashes: Set<string>;
  #fileBytes: number;
  #tableBytes = MAX_HISTORY_SNAPSHOT_BYTES;

  constructor({ bytes }: HistoryLimits, kept: readonly Table[]) {
    this.#fileBytes = bytes;
    this.#units = new Set(kept.flatMap((table) => [...table.values()]));
    this.#hashes = new Set(fileBlobsOf([...this.#units]).map(({ hash }) => hash));
  }

  /** Deducts a past state's size from the budget, or returns false if the state does not fit. */
  admits(table: Table): boolean {
    const units = [...table.values()].filter((unit) => !this.#units.has(unit));
    const files = fileBlobsOf(units).filter(({ hash }) => !this.#hashes.has(hash));
    const fileBytes = files.reduce((sum, { bytes }) => sum + bytes, 0);
    const tableBytes = inlineBytes({ units });
    if (fileBytes > this.#fileBytes || tableBytes > this.#tableBytes) return false;
    this.#fileBytes -= fileBytes;
    this.#tableBytes -= tableBytes;
    for (const unit of units) this.#units.add(unit);
    for (const { hash } of files) this.#hashes.add(hash);
    return true;
  }
}
