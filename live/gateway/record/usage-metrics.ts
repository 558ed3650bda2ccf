import type { Registry } from 'prom-client';
import type { LiveKernel } from '../control/kernels/kernel.ts';
import type { KernelTable } from '../control/kernels/kernel-table.ts';
import type { SchedulerLoop } from '../control/scheduler-loop.ts';
import { registerLabelledMetric, registerScrapedMetrics } from './scraped-metrics.ts';

/**
 * Registers metrics for per-user usage, GPU demand and host cost. Only metrics that begin with
 * nbos_user_ name users: /metrics shows those to administrators alone.
 */
export function registerUsageMetrics(
  registry: Registry,
  loop: SchedulerLoop,
  table: KernelTable,
): void {
  const { state } = loop.core;
  const { totals } = state;
  const gpusAsked = ({ session }: LiveKernel): number =>
    (state.sessions[session]?.need.gpuMillis ?? 0) / 1000;
  const longestWait = (): number => {
    const oldest = state.queue.oldest();
    return oldest === undefined ? 0 : Math.max(0, loop.now() - oldest.waitingSince) / 1000;
  };
  registerScrapedMetrics(registry, [
    [
      'nbos_gpus_asked',
      'GPUs that open notebooks ask for, all of which a reservation would hold',
      () => totals.demandedGpuMillis / 1000,
    ],
    [
      'nbos_price_per_hour',
      'Hourly price of the hosts in service, by hostPricePerHour',
      () => totals.pricePerHour,
    ],
    [
      'nbos_cells_longest_wait_seconds',
      'How long the oldest of the cells that wait for GPUs has waited for them',
      longestWait,
    ],
  ]);
  const users: readonly [name: string, help: string, value: (kernel: LiveKernel) => number][] = [
    ['kernels', 'Kernels', () => 1],
    ['gpus_asked', 'GPUs that open notebooks ask for', gpusAsked],
    ['gpus_committed', 'GPUs bound to cells', ({ running }) => running?.devices.length ?? 0],
  ];
  for (const [name, help, value] of users)
    registerLabelledMetric(registry, 'user', [`nbos_user_${name}`, help], () =>
      [...table]
        .filter(({ isRetained }) => !isRetained)
        .map((each) => [each.meta.userId, value(each)]),
    );
}

/**
 * Registers the counter of each user's GPU-seconds since this gateway started. The stored total is
 * not used because it falls a little after a crash. Prometheus would take that for a counter reset,
 * and count the whole total again.
 */
export function registerGpuSecondsCounter(
  registry: Registry,
  table: KernelTable,
  used: () => ReadonlyMap<string, number>,
): void {
  const help = 'GPU-seconds for which kernels have held GPUs';
  // Start each series at 0, so that `increase()` includes the user's first cell.
  registerLabelledMetric(registry, 'user', ['nbos_user_gpu_seconds_total', help], () => [
    ...[...table].map(({ meta }) => [meta.userId, 0] as const),
    ...used(),
  ]);
}
