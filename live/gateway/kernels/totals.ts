import type { SystemStatus } from '../../api/admin-types.ts';
import type { LiveKernel } from './kernel.ts';

/** Counts the kernels of all users by state. Every user may see these totals. */
export function totalsOf(kernels: Iterable<LiveKernel>): NonNullable<SystemStatus['totals']> {
  const totals = { running: 0, waiting: 0, idle: 0, asleep: 0 };
  for (const kernel of kernels) {
    if (kernel.isRetained) continue;
    if (kernel.running !== undefined) totals.running++;
    else if (kernel.cells.size > 0) totals.waiting++;
    else if (kernel.isAsleep) totals.asleep++;
    else totals.idle++;
  }
  return totals;
}
