/** Limit on an experiment's seeds. It is far above any real need, and only catches typos early. */
export const MAX_SEEDS = 100_000;
export const MAX_RUNS = 1_000_000;
export const MAX_WORKER_PROCESSES = 4_096;
