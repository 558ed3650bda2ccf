import type { Registry } from 'prom-client';
import type { LiveKernel } from '../control/kernels/kernel.ts';
import { registerLabelledMetric } from './scraped-metrics.ts';

const REASONS = ['earlier-cell', 'no-majority', 'start-failed', 'starting', 'scheduler'] as const;
type Reason = (typeof REASONS)[number];

/** Counts every cell that has not started, whatever it waits for. */
export function registerPendingCellMetrics(
  registry: Registry,
  kernels: Iterable<LiveKernel>,
): void {
  const metric = ['nbos_cells_pending', 'Cells that have not started, by reason'] as const;
  registerLabelledMetric(registry, 'reason', metric, () => [
    ...REASONS.map((reason) => [reason, 0] as const),
    ...[...kernels].flatMap((kernel) =>
      kernel.waiting().map((_, at) => [reasonOf(kernel, at), 1] as const),
    ),
  ]);
}

/** Why a cell has not started. `at` is its position among the kernel's waiting cells. */
function reasonOf(kernel: LiveKernel, at: number): Reason {
  if (at > 0 || kernel.running !== undefined) return 'earlier-cell';
  if (kernel.lostQuorum || kernel.life.awaited !== undefined) return 'no-majority';
  if (kernel.servingReplica() !== undefined) return 'scheduler';
  if (kernel.life.refusal !== '' || kernel.startFailure !== '') return 'start-failed';
  // A kernel with a process per cell gets that process only after the scheduler has placed the
  // cell.
  return kernel.isPerCell ? 'scheduler' : 'starting';
}
