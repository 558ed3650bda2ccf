import { QuantileTable } from './random-draws.ts';

/** How busy a cell keeps its GPU, and how much cells on one GPU slow each other. */

/**
 * Deciles of the GPU utilisation, in percent, of the 66 trainings that the authors of Lucid
 * measured alone on a GPU (github.com/S-Lab-System-Group/Lucid).
 * The benchmark `gpu-pairs` prints them.
 */
const LOAD_DECILES = [6, 10, 13, 31, 42, 48, 58, 73, 86, 99, 100];
const LOADS = new QuantileTable(
  LOAD_DECILES.map((percent, decile) => [10 * decile, percent / 100]),
  'cellGpuLoad',
);

/** Converts a uniform random number to the share of a GPU's time that a training uses. */
export function drawGpuLoad(uniform: number): number {
  return LOADS.at(uniform);
}

/** The speed of each of several cells on one GPU, relative to its speed alone. */
export function sharedGpuSpeed(totalLoad: number, switchingShare: number): number {
  return Math.min(1, (1 - switchingShare) / totalLoad);
}
