import type { CellFingerprints } from './fingerprints.ts';

/** Pairs the cells of two versions of a notebook. A cell is in at most one pair. */
export class CellMatching {
  /** for the index of each paired cell of the later version, its index in the earlier version */
  readonly earlierOf = new Map<number, number>();
  readonly laterOf = new Map<number, number>();
  readonly #earlier: readonly CellFingerprints[];
  readonly #later: readonly CellFingerprints[];

  constructor(earlier: readonly CellFingerprints[], later: readonly CellFingerprints[]) {
    this.#earlier = earlier;
    this.#later = later;
  }

  /** Pairs cells with equal id and equal source. */
  unedited(): this {
    return this.#byKey(({ id, source }) => id && `${id} ${source}`);
  }

  byId(): this {
    return this.#byKey(({ id }) => id);
  }

  /** Pairs cells with equal source. The notebook's two ends come first, for repeated sources. */
  bySource(): this {
    const lastEarlier = this.#earlier.length - 1;
    const lastLater = this.#later.length - 1;
    const pairsEqual = (earlier: number, later: number): boolean => {
      const source = this.#earlier[earlier]?.source;
      if (source === undefined || source !== this.#later[later]?.source) return false;
      return this.#pair(earlier, later);
    };
    for (let at = 0; pairsEqual(at, at);) at++;
    for (let back = 0; pairsEqual(lastEarlier - back, lastLater - back);) back++;
    return this.#byKey(({ source }) => source);
  }

  /**
   * Takes a cell for an edit of the unpaired cell that stood in its place, if one of them has no
   * id. Notebooks before nbformat 4.5 have no ids.
   */
  byPlace(): this {
    let next = 0;
    for (const [at, { id }] of this.#later.entries()) {
      const candidate = this.#earlier[next];
      if (candidate && (id === undefined || candidate.id === undefined)) this.#pair(next, at);
      next = (this.earlierOf.get(at) ?? next - 1) + 1;
    }
    return this;
  }

  #byKey(keyOf: (cell: CellFingerprints) => string | undefined): this {
    const unpaired = new Map<string | undefined, number[]>();
    for (const [at, cell] of [...this.#earlier.entries()].reverse()) {
      const key = keyOf(cell);
      if (key === undefined || this.laterOf.has(at)) continue;
      if (!unpaired.has(key)) unpaired.set(key, []);
      unpaired.get(key)!.push(at);
    }
    for (const [at, cell] of this.#later.entries()) {
      const earlier = this.earlierOf.has(at) ? undefined : unpaired.get(keyOf(cell))?.pop();
      if (earlier !== undefined) this.#pair(earlier, at);
    }
    return this;
  }

  /** Returns false, and does nothing, if one of the cells is paired already. */
  #pair(earlier: number, later: number): boolean {
    if (this.laterOf.has(earlier) || this.earlierOf.has(later)) return false;
    this.laterOf.set(earlier, later);
    this.earlierOf.set(later, earlier);
    return true;
  }
}
