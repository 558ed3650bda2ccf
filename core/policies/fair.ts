// A variant of the policy `notebookosPolicy` for a cluster that cannot grow: users share the GPUs
// by weight, and long-running cells are suspended so that other cells can run.
import { notebookosPolicy } from './notebookos.ts';
import type { Policy } from './policy.ts';

/** Start times that differ by no more than this count as equal. */
const UNNOTICED_MS = 1_000;

export const fairPolicy = {
  ...notebookosPolicy,
  name: 'fair',
  summary: 'as notebookos, but users take turns by weight, and long cells are suspended for others',
  takesTurns: true,
  defaults: {
    ...notebookosPolicy.defaults,
    queueOrder: 'fair',
    starvationMs: 3_600_000,
    // Set the subscription limit very high. Its purpose is to trigger scale-out, and in a cluster
    // that cannot grow it would only keep notebooks from opening.
    maxSubscriptionRatio: 100,
    subscriptionSamples: 0,
  },
  // Stay on the previous cell's replica if it starts fastest. Otherwise choose the fullest of the
  // quickest hosts, so that other hosts keep their GPUs free for large cells.
  executor: (candidates) => {
    const last = candidates.find(({ isLast }) => isLast);
    if (last !== undefined && candidates.every(({ startMs }) => last.startMs <= startMs))
      return last.id;
    const limitMs = Math.min(...candidates.map(({ startMs }) => startMs)) + UNNOTICED_MS;
    const quick = candidates.filter(({ startMs }) => startMs <= limitMs);
    return quick.reduce((a, b) => (b.idleGpuMillis < a.idleGpuMillis ? b : a)).id;
  },
} satisfies Policy;
