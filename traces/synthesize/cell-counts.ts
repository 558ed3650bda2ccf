import { NbosError } from '../../core/errors.ts';
import type { UniformGenerator } from '../random.ts';
import type { Profile } from './profiles.ts';
import { quantileFromTable } from './quantile-tables.ts';

/** How many cells each synthetic session has. Sessions are ordered from fewest cells to most. */
export interface SessionCellCounts {
  /** each session's quantile by number of cells, from 0 (fewest cells) to 1 (most cells) */
  readonly rank: Float64Array;
  /** each session's cell count, at least 1; ascending, except for rounding differences */
  readonly cells: Uint32Array;
  /** index of each session's first cell; length sessions + 1 */
  readonly firstCell: Uint32Array;
}

/**
 * Chooses a random number of cells for each synthetic session, in ascending order, by stratified
 * sampling of the distribution `profile.cells`. If `cells` is given, the counts are scaled to that
 * total.
 */
export function drawCellCounts(
  profile: Profile,
  sessions: number,
  cells: number | undefined,
  uniform: UniformGenerator,
): SessionCellCounts {
  const rank = new Float64Array(sessions);
  const drawn = new Float64Array(sessions);
  for (let s = 0; s < sessions; s++) {
    rank[s] = (s + uniform()) / sessions;
    drawn[s] = quantileFromTable(profile.cells, rank[s]!);
  }
  const counts = cells === undefined ? Uint32Array.from(drawn) : scaledTo(drawn, cells);
  const firstCell = new Uint32Array(sessions + 1);
  for (let s = 0; s < sessions; s++) firstCell[s + 1] = firstCell[s]! + counts[s]!;
  return { rank, cells: counts, firstCell };
}

function scaledTo(drawn: Float64Array, cells: number): Uint32Array {
  if (cells < drawn.length)
    throw new NbosError(
      'trace-unreachable',
      `${cells} cells cannot be spread over ${drawn.length} sessions: each needs one`,
      'Ask for more cells or fewer sessions.',
    );
  const totalAt = (factor: number): number => {
    let total = 0;
    for (const count of drawn) total += Math.max(1, Math.floor(count * factor));
    return total;
  };
  let low = 0;
  let high = 1;
  while (totalAt(high) <= cells) high *= 2;
  for (let i = 0; i < 60; i++) {
    const middle = (low + high) / 2;
    if (totalAt(middle) <= cells) low = middle;
    else high = middle;
  }
  const counts = Uint32Array.from(drawn, (count) => Math.max(1, Math.floor(count * low)));
  // Give the rounding remainder to the largest sessions, where it matters least.
  let missing = cells - totalAt(low);
  for (let s = counts.length - 1; missing > 0; s = s === 0 ? counts.length - 1 : s - 1) {
    counts[s]!++;
    missing--;
  }
  return counts;
}
