import { Counter, Gauge, type Registry } from 'prom-client';
import type { SchedulerEffect } from '../../../core/effects.ts';
import type { SchedulerEvent } from '../../../core/events.ts';
import { sharesGpu } from '../../../core/gpus/gpu-choice.ts';
import { ParkingChangeDetector } from '../../../core/gpus/parking-change-detector.ts';
import { MEMORY_STATES, memoryByState, sumMb } from '../../../core/gpus/usage.ts';
import { currentGpuUsage } from '../control/hosts/gpu-usage.ts';
import { registerLabelledMetric, registerScrapedMetrics } from './scraped-metrics.ts';

export const BYTES_PER_MB = 2 ** 20;

/**
 * Registers the metrics of GPU memory. The returned function must be called after every event of
 * the scheduler.
 */
export function gpuMetrics(registry: Registry, site: Parameters<typeof currentGpuUsage>[0]) {
  const { state } = site.loop.core;
  // Only the metric `nbos_user_…` has names, and /metrics shows it to administrators alone.
  const usage = () => currentGpuUsage(site, true);
  new Gauge({
    name: 'nbos_gpu_memory_bytes',
    help: "Each GPU's memory: running, idle, waiting, outside, reserved or free",
    labelNames: ['host', 'gpu', 'state'],
    registers: [registry],
    collect() {
      this.reset();
      for (const each of usage().gpus) {
        const mb = memoryByState(each);
        for (const state of MEMORY_STATES)
          this.set({ host: each.host, gpu: each.gpu, state }, mb[state] * BYTES_PER_MB);
      }
    },
  });
  const byUser = ['nbos_user_gpu_memory_bytes', "GPU memory of the user's kernels"] as const;
  registerLabelledMetric(registry, 'user', byUser, () =>
    usage()
      .gpus.flatMap(({ holders }) => holders)
      .filter(({ kernel }) => kernel !== undefined)
      .map(({ user, memoryMb }) => [user!, memoryMb * BYTES_PER_MB]),
  );
  registerScrapedMetrics(registry, [
    ['nbos_kernels_parked', 'Idle kernels whose GPU state is in RAM', () => usage().parked.length],
    [
      'nbos_gpu_parked_bytes',
      'GPU memory of idle kernels that is parked in RAM',
      () => sumMb(usage().parked) * BYTES_PER_MB,
    ],
    [
      'nbos_gpu_queued_bytes',
      'GPU memory that waiting cells are known to lack',
      () => sumMb(usage().waiting) * BYTES_PER_MB,
    ],
    [
      'nbos_cells_waiting_for_memory',
      'Cells that wait for room on a shared GPU',
      () => state.queue.select((cell) => sharesGpu(state, cell)).length,
    ],
    [
      'nbos_gpu_out_of_memory_total',
      'Cells that ran out of memory on a shared GPU',
      () => state.totals.oomErrors,
    ],
  ]);
  const parkings = new Counter({
    name: 'nbos_parkings_total',
    help: 'Idle kernels that were parked in RAM to make room',
    registers: [registry],
  });
  const watch = new ParkingChangeDetector(state);
  return (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    for (const { kind } of watch.after(event, effects)) if (kind === 'park') parkings.inc();
  };
}
