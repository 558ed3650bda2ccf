import { filesOf, inlineBytes } from './delta.ts';
import type { HistoryLimits, Unit } from './entries.ts';

type Table = ReadonlyMap<string, Unit>;

/** Snapshots hold the history's inline blobs and lists of files, and are written in one piece. */
export const HISTORY_TABLE_BYTES = 8 * 2 ** 20;

/** The space for past states. What a state shares with one that is kept anyway costs nothing. */
export class Room {
  readonly #units: Set<Unit>;
  readonly #hashes: Set<string>;
  #fileBytes: number;
  #tableBytes = HISTORY_TABLE_BYTES;

  constructor({ bytes }: HistoryLimits, kept: readonly Table[]) {
    this.#fileBytes = bytes;
    this.#units = new Set(kept.flatMap((table) => [...table.values()]));
    this.#hashes = new Set(filesOf([...this.#units]).map(({ hash }) => hash));
  }

  /** Takes the space for a state, or returns false if too little is left. */
  admits(table: Table): boolean {
    const units = [...table.values()].filter((unit) => !this.#units.has(unit));
    const files = filesOf(units).filter(({ hash }) => !this.#hashes.has(hash));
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
