import type { GpuProcess } from '../state/gpu.ts';

type Endable = Pick<GpuProcess, 'keepLevel' | 'turn'>;

/** The order in which processes are ended: the smallest loss first, and then the longest idle. */
export function byTerminationOrder(a: Endable, b: Endable): number {
  return byTerminationLoss(a, b) || a.turn - b.turn;
}

export function byTerminationLoss(a: Endable, b: Endable): number {
  return (a.keepLevel ?? 0) - (b.keepLevel ?? 0);
}
