/** Tracks the mean number of GPUs in use in each of a chart's equal time slices (columns). */
export class GpuUsageSeries {
  /** GPU-milliseconds used in each time slice of the chart so far */
  #areas: number[] = [];
  #columnMs: number;
  readonly #columns: number;
  #atMs = 0;
  #gpus = 0;

  constructor(endMs: number, columns: number) {
    this.#columnMs = Math.max(1, endMs) / columns;
    this.#columns = columns;
  }

  /** Records that `gpus` GPUs are in use from `atMs` on. Ignores time after the last column. */
  set(atMs: number, gpus: number): void {
    const last = Math.min(this.#columns - 1, this.#columnOf(atMs));
    for (let column = this.#columnOf(this.#atMs); column <= last; column++) {
      const fromMs = Math.max(this.#atMs, column * this.#columnMs);
      const untilMs = Math.min(atMs, (column + 1) * this.#columnMs);
      this.#areas[column] = (this.#areas[column] ?? 0) + this.#gpus * Math.max(0, untilMs - fromMs);
    }
    this.#atMs = Math.max(this.#atMs, atMs);
    this.#gpus = gpus;
  }

  /** Doubles the time that each column spans, to make room for a longer run. */
  widen(): void {
    this.#areas = mergeAdjacentPairs(this.#areas, (a, b = 0) => a + b);
    this.#columnMs *= 2;
  }

  /** The mean number of GPUs in use in each time slice so far, rounded to two decimals. */
  values(): number[] {
    return this.#areas.map((area, column) => {
      const ms = Math.min(this.#columnMs, this.#atMs - column * this.#columnMs);
      return ms > 0 ? Math.round((100 * area) / ms) / 100 : 0;
    });
  }

  #columnOf(atMs: number): number {
    return Math.floor(atMs / this.#columnMs);
  }
}

/** Merges adjacent pairs. `b` is undefined for an unpaired last element. */
export function mergeAdjacentPairs<T>(
  all: readonly T[],
  merge: (a: T, b: T | undefined) => T,
): T[] {
  const firsts = all.filter((_, index) => index % 2 === 0);
  return firsts.map((first, index) => merge(first, all[2 * index + 1]));
}
