import type { ClusterTotals } from '../../core/state/cluster-totals.ts';
import { installedGpuMillis } from '../../core/state/host.ts';
import type { SchedulerState } from '../../core/state/state.ts';

const MS_PER_HOUR = 3_600_000;
const GPU_MS_PER_HOUR = 1000 * MS_PER_HOUR;

/**
 * The GPU time and cost of hosts while they were booting, up to `untilMs`. Hosts that never came
 * up, and the hosts of a fixed cluster, are not counted.
 */
function bootingOf(state: SchedulerState, untilMs: number): { gpuMs: number; priceMs: number } {
  const booting = { gpuMs: 0, priceMs: 0 };
  if (state.config.fixed) return booting;
  for (const host of state.hosts) {
    const { requestedAt, upAt, type } = host;
    const ms = Math.max(0, Math.min(upAt, untilMs) - requestedAt);
    booting.gpuMs += ms * installedGpuMillis(host);
    booting.priceMs += ms * state.hostTypes[type]!.pricePerHour;
  }
  return booting;
}

/**
 * The summary.csv columns for the GPU-hours paid, and for those not allocated: on booting hosts, on
 * partly used hosts and on idle hosts. The latter and `allocated_gpu_hours` add up to
 * `paid_gpu_hours`.
 */
export function gpuHourColumns(
  state: SchedulerState,
  totals: ClusterTotals,
): Record<string, number> {
  const { provisionedGpuMs, usedHostGpuMs, allocatedGpuMs, surplusGpuMs } = totals;
  const { gpuMs } = bootingOf(state, totals.at);
  return {
    paid_gpu_hours: (provisionedGpuMs + gpuMs) / GPU_MS_PER_HOUR,
    booting_gpu_hours: gpuMs / GPU_MS_PER_HOUR,
    fragment_gpu_hours: (usedHostGpuMs - allocatedGpuMs) / GPU_MS_PER_HOUR,
    standby_gpu_hours: surplusGpuMs / GPU_MS_PER_HOUR,
    buffer_gpu_hours: (provisionedGpuMs - usedHostGpuMs - surplusGpuMs) / GPU_MS_PER_HOUR,
  };
}

/** What the provider has paid up to the moment of `totals`, in dollars. */
export function costOf(state: SchedulerState, totals: ClusterTotals): number {
  return (totals.priceMs + bootingOf(state, totals.at).priceMs) / MS_PER_HOUR;
}

/** Energy in kWh that the hosts used until `endMs`; null if a host type has no `idleWatts`. */
export function energyOf(
  { hosts, hostTypes, config }: SchedulerState,
  endMs: number,
): number | null {
  if (hostTypes.some(({ idleWatts }) => idleWatts === undefined)) return null;
  let wattMs = 0;
  for (const host of hosts) {
    if (host.upAt === -1) continue;
    const { idleWatts = 0, busyWatts = 0 } = hostTypes[host.type]!;
    const untilMs = host.endAt === -1 ? endMs : Math.min(host.endAt, endMs);
    wattMs += idleWatts * Math.max(0, untilMs - (config.fixed ? host.upAt : host.requestedAt));
    const boundGpuMs = host.boundGpuMs + host.boundGpuMillis * (untilMs - host.boundSince);
    if (boundGpuMs > 0) wattMs += ((busyWatts - idleWatts) * boundGpuMs) / installedGpuMillis(host);
  }
  return wattMs / MS_PER_HOUR / 1000;
}
