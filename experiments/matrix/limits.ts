/** Limits far above any real study, which refuse a slip of the keyboard before work begins. */
export const MOST_SEEDS = 100_000;
export const MOST_RUNS = 1_000_000;
export const MOST_JOBS = 4_096;
