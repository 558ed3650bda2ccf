import { createHistogram, performance } from 'node:perf_hooks';

/**
 * Histogram of busy event loop iterations, in ns: from the first message or tick of an iteration
 * until the iteration ends. Idle iterations are not recorded.
 */
export const loopIterationHistogram = createHistogram();

let since = 0;

/**
 * Starts timing the current event loop iteration. Call it at the start of each message or timer
 * handler; further calls in the same iteration do nothing.
 */
export function startIterationTimer(): void {
  if (since !== 0) return;
  since = performance.now();
  setImmediate(iterationEnds);
}

function iterationEnds(): void {
  loopIterationHistogram.record(Math.max(1, Math.round((performance.now() - since) * 1e6)));
  since = 0;
}
