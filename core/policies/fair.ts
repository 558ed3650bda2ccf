// `notebookos` for a cluster that cannot grow: users take turns, and long cells give way.
import { notebookos } from './notebookos.ts';
import type { Policy } from './policy.ts';

export const fair = {
  ...notebookos,
  name: 'fair',
  summary: 'as notebookos, but users take turns by weight, and long cells are suspended for others',
  defaults: {
    ...notebookos.defaults,
    queueOrder: 'fair',
    starvationMs: 3_600_000,
    // The subscription limit only triggers scale-out. Here it would keep notebooks from opening.
    maxSubscriptionRatio: 100,
    subscriptionSamples: 0,
  },
  // A cell that has to load its model anyway goes to the fullest host, so that others stay whole.
  executor: (candidates) => {
    const last = candidates.find(({ isLast }) => isLast);
    if (last !== undefined && candidates.every(({ startMs }) => last.startMs <= startMs))
      return last.id;
    return candidates.reduce((a, b) => (b.idleGpuMillis < a.idleGpuMillis ? b : a)).id;
  },
} satisfies Policy;
