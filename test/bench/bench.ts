/** A release may take at most this multiple of the time of the release before it. */
export const RELEASE_LIMIT = 1.1;

/** One measured number of a bench. */
export interface BenchResult {
  readonly name: string;
  readonly value: number;
  readonly unit: string;
  /** the least (or, with `less`, the most) that the project promises, in `unit` */
  readonly target?: number;
  /** what the peer of the same run reached, in `unit` */
  readonly peer?: number;
  /** whether smaller is better */
  readonly less?: boolean;
  /** what a reader must know to judge the number */
  readonly note?: string;
}

/** What each `*.bench.ts` exports; it prints nothing but its progress, to standard error. */
export interface Bench {
  /** results, or why the bench is left out on this machine */
  run(): Promise<BenchResult[] | string>;
}

/** Our cost as a multiple of the peer's, with both in the note. `target` is the highest allowed. */
export function costRatio(
  name: string,
  ours: number,
  peer: number,
  unit: string,
  target?: number,
): BenchResult {
  const note = `${ours.toFixed(2)} against ${peer.toFixed(2)} ${unit}`;
  return { name, value: ours / peer, unit: 'x', less: true, note, ...(target && { target }) };
}

/** The middle value; of an even number of values the mean of the middle two. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((x, y) => x - y);
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

export function intervalText({ low, high }: { low: number; high: number }): string {
  return `95 % interval [${low.toPrecision(3)}, ${high.toPrecision(3)}]`;
}
