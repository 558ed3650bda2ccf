import type { Host } from './host.ts';
import type { HostComparator } from './host-index.ts';

function subscribedRatioDifference(a: Host, b: Host): number {
  // Cross-multiplied, so that equal ratios are equal whatever the sizes of the hosts.
  return (
    a.subscribed.gpuMillis * Math.max(1, b.spec.gpuMillis) -
    b.subscribed.gpuMillis * Math.max(1, a.spec.gpuMillis)
  );
}

/** The orders in which hosts can be searched. The host id breaks ties, so each is total. */
export const HOST_ORDERS = {
  /**
   * hosts with the lowest ratio of subscribed to total GPUs first, then those with most idle GPUs
   */
  'least-subscribed': (a, b) =>
    subscribedRatioDifference(a, b) || b.idle.gpuMillis - a.idle.gpuMillis || a.id - b.id,
  'most-idle': (a, b) => b.idle.gpuMillis - a.idle.gpuMillis || a.id - b.id,
  /**
   * hosts with the highest ratio of subscribed to total GPUs first, then those with fewest idle
   * GPUs
   */
  'most-subscribed': (a, b) =>
    subscribedRatioDifference(b, a) || a.idle.gpuMillis - b.idle.gpuMillis || a.id - b.id,
} as const satisfies Record<string, HostComparator>;

export type HostOrder = keyof typeof HOST_ORDERS;
