import type { UniformGenerator } from '../random.ts';
import type { PercentileTable } from './profiles.ts';
import { quantileFromTable } from './quantile-tables.ts';

/**
 * Draws cells as people ran them in 23 sessions of public Colab notebooks, with 375 cells. The
 * benchmark `notebook-profiles` names the notebooks and prints these tables. Published results
 * depend on the values: add a profile instead of changing one.
 *
 * A batch is what a user submits at once: one cell, or several with Run All. A cell that began
 * within a second of the previous cell's end counts as part of its batch.
 */

/** Of 150 batches, 129 had one cell. */
const BATCH_SIZES = [
  ...Array<number>(129).fill(1),
  2,
  2,
  2,
  2,
  2,
  2,
  3,
  3,
  4,
  5,
  10,
  12,
  12,
  15,
  17,
  18,
  20,
  21,
  25,
  32,
  37,
];

/** Run time of the first or only cell of a batch. */
const FIRST_MS: PercentileTable = [
  [0, 210],
  [10, 550],
  [25, 820],
  [50, 2_800],
  [75, 15_000],
  [90, 80_000],
  [95, 150_000],
  [99, 1_200_000],
  [100, 1_900_000],
];

/** Run time of a batch's further cells. */
const QUEUED_MS: PercentileTable = [
  [0, 0],
  [10, 1],
  [25, 2],
  [50, 330],
  [75, 2_500],
  [90, 12_000],
  [95, 24_000],
  [99, 230_000],
  [100, 390_000],
];

/** Pause after a batch, including breaks. */
const PAUSE_MS: PercentileTable = [
  [0, 1_100],
  [10, 1_800],
  [25, 3_900],
  [50, 15_000],
  [75, 160_000],
  [90, 1_300_000],
  [95, 2_900_000],
  [99, 7_500_000],
  [100, 9_400_000],
];

/** Draws the run times of one batch's cells, in ms. */
export function drawBatchRunTimesMs(uniform: UniformGenerator): number[] {
  const length = BATCH_SIZES[Math.floor(uniform() * BATCH_SIZES.length)]!;
  return Array.from({ length }, (_, at) =>
    quantileFromTable(at === 0 ? FIRST_MS : QUEUED_MS, uniform()),
  );
}

export function drawPauseMs(uniform: UniformGenerator): number {
  return quantileFromTable(PAUSE_MS, uniform());
}
