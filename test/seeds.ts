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

/** `count` seeds from the first, and those that once found a fault unless NBOS_SEED is set. */
export function seedsWith(count: number, regressions: readonly number[]): Set<number> {
  const seeds = Array.from({ length: count }, (_, at) => FIRST_SEED + at);
  return new Set(process.env['NBOS_SEED'] ? seeds : [...seeds, ...regressions]);
}
