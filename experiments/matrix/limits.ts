/** Sanity limits, far above any real study, that catch typos before work begins. */
export const MOST_SEEDS = 100_000;
export const MOST_RUNS = 1_000_000;
export const MOST_JOBS = 4_096;
