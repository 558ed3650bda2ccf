import { createHistogram, performance } from 'node:perf_hooks';

/**
 * Histogram of busy event loop iterations, in ns: from the first message or tick of an iteration
 * until the iteration ends. Idle iterations are not recorded.
 */
export const loopIterations = createHistogram();

let since = 0;

/**
 * Call at the start of each message or tick handler. Only the first call in an iteration does work.
 */
export function iterationBegins(): void {
  if (since !== 0) return;
  since = performance.now();
  setImmediate(iterationEnds);
}

function iterationEnds(): void {
  loopIterations.record(Math.max(1, Math.round((performance.now() - since) * 1e6)));
  since = 0;
}
