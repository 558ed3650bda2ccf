/** The first seed of a random test. NBOS_SEED names one seed to repeat. */
export const FIRST_SEED = Number(process.env['NBOS_SEED'] ?? 1);

/**
 * How many seeds a random test tries: NBOS_SEEDS, or one with NBOS_SEED, or else `usual` times the
 * runner's `--scale`, which raises the time limits by the same factor.
 */
export function seedCount(usual: number): number {
  const { NBOS_SEED, NBOS_SEEDS, NBOS_SCALE } = process.env;
  if (NBOS_SEEDS) return Number(NBOS_SEEDS);
  return NBOS_SEED ? 1 : Math.round(usual * Number(NBOS_SCALE ?? 1));
}
