import { NbosError } from '../../core/errors.ts';
import { hashFourIntegers } from '../../core/hash.ts';
import { normal } from './inverse-normal-cdf.ts';

/**
 * Independent random streams, one for each purpose. Results depend on these numbers, so give a new
 * stream a new number and never reuse one.
 */
export const RANDOM_STREAMS = {
  gatewayHop: 1,
  replyHop: 2,
  stateCommit: 3,
  election: 4,
  migrationCommit: 5,
  coldStart: 6,
  prewarmedStart: 7,
  slowStart: 8,
  hostStart: 9,
  hostStop: 10,
  stateBytes: 11,
  stateRead: 12,
  stateReadFailure: 13,
  stateWrite: 14,
  stateWriteFailure: 15,
  category: 16,
  model: 17,
  dataset: 18,
  datasetDownload: 19,
  hostLoss: 20,
  deviceExclusion: 21,
  excludedDevice: 22,
  containerCrash: 23,
  crashedReplica: 24,
  scaleOutFailure: 25,
  containerFailure: 26,
  yield: 27,
  arrival: 28,
  service: 29,
  renewal: 30,
  pinned: 31,
  unparkable: 32,
  peak: 33,
  load: 34,
  stays: 35,
  scripts: 36,
  oversized: 37,
  tidy: 38,
} as const;

export type RandomStream = (typeof RANDOM_STREAMS)[keyof typeof RANDOM_STREAMS];

const TWO_32 = 4_294_967_296;
/** An odd multiplier (2^32 / golden ratio) that spreads small stream numbers over all 32 bits. */
const SPREAD = 0x9e3779b1;

/**
 * A pseudo-random number, uniform over 2^32 values strictly between 0 and 1. It is a hash of the
 * arguments, so the result does not depend on earlier calls.
 * @param a, b, c 32-bit integers that identify what the number is for: (session, cell, attempt), or
 * a host or session number and zeros
 */
export function uniform(
  seed: number,
  stream: RandomStream,
  a: number,
  b: number,
  c: number,
): number {
  return (hashFourIntegers(seed ^ Math.imul(stream, SPREAD), a, b, c) + 0.5) / TWO_32;
}

/** Converts a uniform random number `u` in (0, 1) to a uniform one between `least` and `most`. */
export function uniformBetween(u: number, min: number, max: number): number {
  return min + u * (max - min);
}

/** One of 0 … count - 1, equally likely, for a uniform `u`. */
export function pickIndex(u: number, count: number): number {
  return Math.floor(u * count);
}

/** Converts a uniform random number `u` in (0, 1) to an exponentially distributed one. */
export function exponential(u: number, mean: number): number {
  return -Math.log(u) * mean;
}

/**
 * Converts a uniform random number `u` in (0, 1) to a log-normal one. `sigma` is the standard
 * deviation of the logarithm.
 */
export function logNormal(u: number, median: number, sigma: number): number {
  return median * Math.exp(sigma * normal(u));
}

/**
 * A quantile function given by points (percent, value), log-linear between them (linear where a
 * value is 0), constant before the first and after the last.
 */
export class QuantileTable {
  readonly #shares: Float64Array;
  readonly #values: Float64Array;
  /**
   * slope of ln(value) over probability from each point to the next; 0 at the last point or a zero
   * value
   */
  readonly #growths: Float64Array;

  /**
   * @param option the option that the points come from, for the message
   * @throws NbosError config-bad-value when there is no point, a percentage is outside 0 … 100 or
   *   does not grow, or a value is negative or shrinks
   */
  constructor(points: readonly (readonly [percent: number, value: number])[], option: string) {
    checkPoints(points, option);
    this.#shares = Float64Array.from(points, ([percent]) => percent / 100);
    this.#values = Float64Array.from(points, ([, value]) => value);
    this.#growths = Float64Array.from(points, ([percent, value], i) => {
      const next = points[i + 1];
      if (next === undefined || value === 0) return 0;
      return (Math.log(next[1] / value) * 100) / (next[0] - percent);
    });
  }

  /** The quantile at the cumulative probability `u`, between 0 and 1. */
  at(u: number): number {
    const shares = this.#shares;
    const values = this.#values;
    let next = 0;
    while (next < shares.length && shares[next]! <= u) next++;
    if (next === 0) return values[0]!;
    const last = next - 1;
    if (next === shares.length) return values[last]!;
    const value = values[last]!;
    const beyond = u - shares[last]!;
    if (value > 0) return value * Math.exp(this.#growths[last]! * beyond);
    return (values[next]! * beyond) / (shares[next]! - shares[last]!);
  }
}

function checkPoints(points: readonly (readonly [number, number])[], option: string): void {
  const bad = (what: string) =>
    new NbosError(
      'config-bad-value',
      `option ${option}: ${what}`,
      'Give points [percent, value] with percent from 0 to 100, both growing.',
    );
  if (points.length === 0) throw bad('has no points');
  let [before, min] = [-1, 0];
  for (const [percent, value] of points) {
    if (!(percent > before && percent <= 100)) throw bad(`percent ${percent} after ${before}`);
    if (!(value >= min && value < Infinity)) throw bad(`value ${value} after ${min}`);
    [before, min] = [percent, value];
  }
}
