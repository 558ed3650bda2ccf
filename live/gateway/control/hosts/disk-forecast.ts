const SAMPLE_MS = 600_000;
const WINDOW_MS = 86_400_000;
/** A forecast needs samples of free disk space that span at least this long. */
const MIN_MS = 3_600_000;
const DAY_MS = 86_400_000;

interface Sample {
  readonly at: number;
  readonly freeBytes: number;
}

/** Forecasts when a disk will be full, from its growth over the last day. */
export class DiskForecast {
  readonly #samples: Sample[] = [];

  /** Adds a sample of free disk space. `at` is monotonic ms. `freeBytes` is -1 if unknown. */
  add(at: number, freeBytes: number): void {
    const last = this.#samples.at(-1);
    if (freeBytes < 0 || (last !== undefined && at - last.at < SAMPLE_MS)) return;
    this.#samples.push({ at, freeBytes });
    while (at - this.#samples[0]!.at > WINDOW_MS) this.#samples.shift();
  }

  /**
   * Days from the last sample until the disk is full. Infinity if its free space is not shrinking,
   * or the samples span too short a time.
   */
  daysLeft(): number {
    const samples = this.#samples;
    const [first, last] = [samples[0], samples.at(-1)];
    if (first === undefined || last === undefined || last.at - first.at < MIN_MS)
      return Number.POSITIVE_INFINITY;
    const perMs = slopeOf(samples);
    return perMs >= 0 ? Number.POSITIVE_INFINITY : last.freeBytes / -perMs / DAY_MS;
  }
}

/**
 * The change of free disk space in bytes per ms. It is a least-squares fit, which short-lived files
 * hardly affect.
 */
function slopeOf(samples: readonly Sample[]): number {
  const meanAt = samples.reduce((sum, { at }) => sum + at, 0) / samples.length;
  const meanFree = samples.reduce((sum, each) => sum + each.freeBytes, 0) / samples.length;
  let products = 0;
  let squares = 0;
  for (const { at, freeBytes } of samples) {
    products += (at - meanAt) * (freeBytes - meanFree);
    squares += (at - meanAt) ** 2;
  }
  return products / squares;
}
