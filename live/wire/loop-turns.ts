import { createHistogram, performance } from 'node:perf_hooks';

/**
 * Histogram of busy event loop turns, in ns: from the first message or tick of a turn until the
 * turn ends. Idle turns are not recorded.
 */
export const loopTurns = createHistogram();

let since = 0;

/** Call at the start of each message or tick handler. Only the first call in a turn does work. */
export function turnBegins(): void {
  if (since !== 0) return;
  since = performance.now();
  setImmediate(turnEnds);
}

function turnEnds(): void {
  loopTurns.record(Math.max(1, Math.round((performance.now() - since) * 1e6)));
  since = 0;
}
