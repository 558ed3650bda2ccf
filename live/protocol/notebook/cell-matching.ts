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

  /**
   * Pairs cells by their ids. Of two versions of one cell, either may have got a new id that names
   * its origin, so among such versions an equal source counts first.
   */
  byId(): this {
    return this.#byKey(({ id, source }) => id && `${id} ${source}`)
      .#byKey(({ id, origin = id, source }) => origin && `${origin} ${source}`)
      .#byKey(({ id }) => id)
      .#byKey(({ id, origin = id }) => origin);
  }

  /**
   * Pairs cells with equal source, because cut and paste and some tools change ids. An empty source
   * says nothing about a cell. Nor does a repeated one, if other cells have kept their ids.
   */
  bySource(): this {
    if (this.laterOf.size > 0) {
      const repeated = new Set([this.#earlier, this.#later].flatMap(repeatedSources));
      return this.#byKey((cell) =>
        cell.isEmpty || repeated.has(cell.source) ? undefined : cell.source,
      );
    }
    // The notebook's two ends come first, for repeated sources.
    const lastEarlier = this.#earlier.length - 1;
    const lastLater = this.#later.length - 1;
    const pairsEqual = (earlier: number, later: number): boolean => {
      const source = this.#earlier[earlier]?.source;
      if (source === undefined || source !== this.#later[later]?.source) return false;
      return this.#later[later]!.isEmpty || this.#pair(earlier, later);
    };
    for (let at = 0; pairsEqual(at, at);) at++;
    for (let back = 0; pairsEqual(lastEarlier - back, lastLater - back);) back++;
    return this.#byKey(({ source, isEmpty }) => (isEmpty ? undefined : source));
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

function repeatedSources(cells: readonly CellFingerprints[]): string[] {
  const bySource = Map.groupBy(cells, ({ source }) => source);
  return [...bySource].flatMap(([source, equal]) => (equal.length > 1 ? source : []));
}
