import type { Config } from '../config/options.ts';
import type { Host } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';

/** The number of hosts that predictive scaling keeps beyond the load. */
export function bufferHostCount({ bufferHosts, loadBufferHosts }: Config): number {
  return loadBufferHosts === -1 ? bufferHosts : loadBufferHosts;
}

/** The buffer hosts that stay wholly idle, since scattered GPUs cannot serve a large cell. */
export function idleBufferHostCount(config: Config): number {
  return Math.min(bufferHostCount(config), config.idleBufferHosts);
}

/** Whether the autoscaler would request another host as soon as an idle one gets a cell. */
export function wouldDepleteBuffer(state: SchedulerState): boolean {
  const { config, policy, totals, hostTypes } = state;
  if (config.fixed || config.scaling !== 'predictive' || policy.hosts !== undefined) return false;
  const idleGpuMillis = totals.provisionedGpuMillis - totals.usedHostGpuMillis;
  const keptGpuMillis = idleBufferHostCount(config) * hostTypes[0]!.gpus * 1000;
  return idleGpuMillis > 0 && idleGpuMillis <= keptGpuMillis;
}

export function hasBusyGpus(host: Host): boolean {
  return host.allocated.gpuMillis > 0;
}
