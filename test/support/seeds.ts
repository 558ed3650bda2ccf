/** The first seed of every random test. It is fixed, so that CI repeats; `npm run nightly` draws others. */
export const FIRST_SEED = Number(process.env['NBOS_SEED'] ?? 1_200_001);

/**
 * How many seeds a random test tries: NBOS_SEEDS, or one with NBOS_SEED. Otherwise it is `usual`,
 * or `few` with the runner's `--few-seeds`, times the runner's `--scale`.
 */
export function seedCount(usual: number, few = usual / 4): number {
  const { NBOS_SEED, NBOS_SEEDS, NBOS_SCALE, NBOS_FEW_SEEDS } = process.env;
  if (NBOS_SEEDS) return Number(NBOS_SEEDS);
  return NBOS_SEED ? 1 : Math.ceil((NBOS_FEW_SEEDS ? few : usual) * Number(NBOS_SCALE ?? 1));
}

/** `count` seeds from the first, and those that once found a fault unless NBOS_SEED is set. */
export function seedsWith(count: number, regressions: readonly number[]): Set<number> {
  const seeds = Array.from({ length: count }, (_, at) => FIRST_SEED + at);
  return new Set(process.env['NBOS_SEED'] ? seeds : [...seeds, ...regressions]);
}
