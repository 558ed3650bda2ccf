import type { UniformGenerator } from '../random.ts';
import type { SessionCellCounts } from './cell-counts.ts';
import { GPU_CHANGE_BY_SIZE, GPU_COUNT_CHOICES, type Profile } from './profiles.ts';
import { interpolateColumn, normalCdf, quantileFromTable } from './quantile-tables.ts';

/**
 * How many GPUs the cells of each synthetic session use. A session may change its GPU count once,
 * from `before` to `after`; both are indexes into GPU_COUNT_CHOICES.
 */
export interface SessionGpuCounts {
  readonly before: Uint8Array;
  readonly after: Uint8Array;
  /** for each session: the position within it of the first cell that uses the GPU count `after` */
  readonly changeAt: Uint32Array;
}

const SIZE_BINS = 400;
const WEIGHT_ROUNDS = 40;

/**
 * Chooses random GPU counts for the sessions, so that the shares of cells with 1, 4 and 8 GPUs
 * match the profile. A count that earlier sessions got too often becomes less likely for the next
 * session (error diffusion), so the shares are off by at most about one session's cells.
 */
export function drawSessionGpuCounts(
  profile: Profile,
  sizes: SessionCellCounts,
  durationScore: Float64Array,
  normal: () => number,
  uniform: UniformGenerator,
): SessionGpuCounts {
  const n = sizes.rank.length;
  const plan = { before: new Uint8Array(n), after: new Uint8Array(n), changeAt: sizes.cells };
  const changeAt = Uint32Array.from(sizes.cells);
  const weights = mixWeights(profile);
  const owed = [0, 0, 0];
  const rho = profile.gpuCorrelation;
  for (let s = 0; s < n; s++) {
    const cells = sizes.cells[s]!;
    const odds = oddsAt(profile, weights, sizes.rank[s]!);
    for (let g = 0; g < 3; g++) owed[g]! += odds[g]! * cells;
    const score = rho * durationScore[s]! + Math.sqrt(1 - rho * rho) * normal();
    const first = pick(owed, normalCdf(score), -1);
    let second = first;
    let change = cells;
    if (cells > 1 && uniform() < interpolateColumn(GPU_CHANGE_BY_SIZE, sizes.rank[s]!, 1)) {
      second = pick(owed, uniform(), first);
      change = 1 + Math.floor(uniform() * (cells - 1));
    }
    plan.before[s] = first;
    plan.after[s] = second;
    changeAt[s] = change;
    owed[first]! -= change;
    owed[second]! -= cells - change;
  }
  return { ...plan, changeAt };
}

/**
 * Picks an index into GPU_COUNT_CHOICES, other than `not`, with a probability proportional to its
 * weight in `owed`. `u` is a uniform random number.
 */
function pick(owed: readonly number[], u: number, not: number): number {
  let total = 0;
  for (let g = 0; g < 3; g++) if (g !== not) total += Math.max(owed[g]!, 1e-9);
  let left = u * total;
  let last = -1;
  for (let g = 0; g < 3; g++) {
    if (g === not) continue;
    last = g;
    left -= Math.max(owed[g]!, 1e-9);
    if (left <= 0) return g;
  }
  return last;
}

function oddsAt(profile: Profile, weights: readonly number[], rank: number): number[] {
  const odds = GPU_COUNT_CHOICES.map(
    (_, g) => interpolateColumn(profile.gpuBySize, rank, g + 1) * weights[g]!,
  );
  const sum = odds[0]! + odds[1]! + odds[2]!;
  return odds.map((o) => o / sum);
}

/**
 * Fits one weight for each GPU count (1, 4, 8). Multiplied into the odds of `profile.gpuBySize`,
 * the weights make the shares over all cells equal `profile.gpuMix`.
 */
function mixWeights(profile: Profile): number[] {
  const weights = [1, 1, 1];
  for (let round = 0; round < WEIGHT_ROUNDS; round++) {
    const used = [0, 0, 0];
    let total = 0;
    for (let bin = 0; bin < SIZE_BINS; bin++) {
      const rank = (bin + 0.5) / SIZE_BINS;
      const cells = quantileFromTable(profile.cells, rank);
      total += cells;
      const odds = oddsAt(profile, weights, rank);
      for (let g = 0; g < 3; g++) used[g]! += cells * odds[g]!;
    }
    for (let g = 0; g < 3; g++) weights[g]! *= (profile.gpuMix[g]! * total) / used[g]!;
  }
  return weights;
}
