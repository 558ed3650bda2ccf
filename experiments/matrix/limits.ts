/** Limit on an experiment's seeds. It is far above any real need, and only catches typos early. */
export const MOST_SEEDS = 100_000;
export const MOST_RUNS = 1_000_000;
export const MOST_JOBS = 4_096;
