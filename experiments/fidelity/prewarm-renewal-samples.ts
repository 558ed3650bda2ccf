/** One observed reuse of a prewarmed container, `idleMs` after its previous cell released it. */
export interface PrewarmedReuse {
  readonly idleMs: number;
  /** whether the container already had a fresh kernel process when it was reused */
  readonly isReady: boolean;
}

/**
 * Estimates how long a used container of the prewarm pool takes to start a fresh kernel process.
 * Each observation says only whether the container was ready after a given idle time. Returns one
 * duration in ms per observation, from the maximum-likelihood distribution (isotonic regression, by
 * pooling adjacent violators). Empty if all containers were ready.
 */
export function prewarmRenewalSamples(taken: readonly PrewarmedReuse[]): number[] {
  const sorted = taken.toSorted((a, b) => a.idleMs - b.idleMs);
  if (sorted.every(({ isReady }) => isReady)) return [];
  const blocks: { ready: number; count: number; sinceMs: number }[] = [];
  for (const { idleMs, isReady } of sorted) {
    let block = { ready: isReady ? 1 : 0, count: 1, sinceMs: idleMs };
    for (let last = blocks.at(-1); last !== undefined; last = blocks.at(-1)) {
      if (last.ready * block.count < block.ready * last.count) break;
      blocks.pop();
      const [ready, count] = [last.ready + block.ready, last.count + block.count];
      block = { ready, count, sinceMs: last.sinceMs };
    }
    blocks.push(block);
  }
  // Containers found ready after the shortest observed idle time may have been ready at once, so
  // give them a renewal time of 0.
  blocks[0]!.sinceMs = 0;
  const longest = sorted.at(-1)!.idleMs;
  return sorted.map((_, index) => {
    const share = (index + 0.5) / sorted.length;
    return blocks.find(({ ready, count }) => ready / count >= share)?.sinceMs ?? longest;
  });
}
