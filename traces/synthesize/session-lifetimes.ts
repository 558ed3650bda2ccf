import { NbosError } from '../../core/errors.ts';
import type { UniformGenerator } from '../random.ts';
import type { SessionCellCounts } from './cell-counts.ts';

/**
 * For each synthetic cell, in whole minutes: its run time, and the user's pause (think time) before
 * the next cell. The pause after a session's last cell is 0.
 */
export interface CellTimes {
  readonly duration: Uint32Array;
  readonly think: Uint32Array;
}

const TRIES = 48;

/** Each session's lifetime in minutes, from its first submission to the end of its last cell. */
export function sessionLifetimes(times: CellTimes, sizes: SessionCellCounts): Float64Array {
  const lives = new Float64Array(sizes.cells.length);
  for (let s = 0; s < lives.length; s++) {
    let life = 0;
    for (let c = sizes.firstCell[s]!; c < sizes.firstCell[s + 1]!; c++) {
      life += times.duration[c]! + times.think[c]!;
    }
    lives[s] = life;
  }
  return lives;
}

/**
 * Shortens every session to its maximum lifetime in `limits`, without changing the overall
 * distribution of run times or think times. A session that is too long swaps its longest times for
 * shorter ones from sessions that have a similar cell count and time to spare.
 *
 * @returns each session's lifetime in minutes
 * @throws NbosError trace-unreachable when no swap helps
 */
export function fitSessionLifetimes(
  times: CellTimes,
  sizes: SessionCellCounts,
  limits: Float64Array,
  uniform: UniformGenerator,
): Float64Array {
  const lives = sessionLifetimes(times, sizes);
  const n = lives.length;
  // Swapping times between sessions preserves the sum of their lifetimes, so give up if that sum
  // exceeds the sum of the limits. The error describes the session with the most cells.
  const largest = n - 1;
  if (sumOf(lives) > sumOf(limits)) refuse(sizes.cells[largest]!, limits[largest]!);
  for (let s = n - 1; s >= 0; s--) {
    // Swap with sessions of similar cell count first, so that times still depend on the cell count.
    // Widen the search (`reach`) only while the session is still too long.
    for (let reach = Math.max(8, n >> 5); lives[s]! > limits[s]!; reach *= 4) {
      shorten(s, reach, times, sizes, lives, limits, uniform);
      if (reach > n && lives[s]! > limits[s]!) refuse(sizes.cells[s]!, limits[s]!);
    }
  }
  return lives;
}

function sumOf(values: Float64Array): number {
  let sum = 0;
  for (const value of values) sum += value;
  return sum;
}

function shorten(
  s: number,
  reach: number,
  times: CellTimes,
  sizes: SessionCellCounts,
  lives: Float64Array,
  limits: Float64Array,
  uniform: UniformGenerator,
): void {
  const from = sizes.firstCell[s]!;
  const cells = sizes.cells[s]!;
  for (const item of longestFirst(times, from, cells)) {
    if (lives[s]! <= limits[s]!) return;
    const column = item < cells ? times.duration : times.think;
    const at = from + (item < cells ? item : item - cells);
    for (let attempt = 0; attempt < TRIES; attempt++) {
      const other = s + Math.round((2 * uniform() - 1) * reach);
      if (other < 0 || other >= lives.length || other === s) continue;
      // Count the other session's times that can be swapped: one run time per cell, but one pause
      // fewer, because no pause follows a session's last cell.
      const slots = sizes.cells[other]! - (item < cells ? 0 : 1);
      const theirs = sizes.firstCell[other]! + Math.floor(uniform() * slots);
      const gain = column[at]! - column[theirs]!;
      if (slots === 0 || gain <= 0 || lives[other]! + gain > limits[other]!) continue;
      const kept = column[at]!;
      column[at] = column[theirs]!;
      column[theirs] = kept;
      lives[s]! -= gain;
      lives[other]! += gain;
      break;
    }
  }
}

/**
 * Sorts a session's run times and think times together, longest first. In the result, an index i
 * below `cells` means the run time of cell i, and `cells` + i the think time after cell i.
 */
function longestFirst(times: CellTimes, from: number, cells: number): Uint32Array {
  const items = Uint32Array.from({ length: 2 * cells - 1 }, (_, i) => i);
  const value = (i: number): number =>
    i < cells ? times.duration[from + i]! : times.think[from + i - cells]!;
  return items.sort((a, b) => value(b) - value(a) || a - b);
}

function refuse(cells: number, limit: number): never {
  throw new NbosError(
    'trace-unreachable',
    `a session of ${cells} cells does not fit into ${Math.floor(limit / 60)} hours`,
    'Ask for more hours, fewer cells per session, or a smaller gap factor.',
  );
}
