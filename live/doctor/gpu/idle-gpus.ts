import { setTimeout as sleep } from 'node:timers/promises';
import {
  AGENT_LIMITS,
  type DiscoveredGpu,
  listGpuProcesses,
  type NvidiaQueryOptions,
} from '../../agent/index.ts';
import type { KernelStatus } from '../../protocol/api/admin-types.ts';
import type { GpuTrialOptions } from './trial.ts';

/** Keeps the doctor out of the way of the people who use this machine's GPUs. */

const WATCH_MS = 500;
const WANTED_GPUS = 2;
type Services = GpuTrialOptions['services'];

/**
 * The GPUs that nobody uses. If the trials need more, also those with only small foreign processes,
 * such as a desktop service.
 */
export async function idleGpus(
  gpus: readonly DiscoveredGpu[],
  services: Services,
  nvidia: NvidiaQueryOptions,
): Promise<DiscoveredGpu[]> {
  const taken = (await kernelsOf(services)).flatMap(({ devices, replicas }) => [
    ...devices,
    ...replicas.flatMap(({ kept }) => (kept && kept.state !== 'parked' ? kept.cards : [])),
  ]);
  const programs = await listGpuProcesses(nvidia);
  const on = (gpu: DiscoveredGpu) => programs.filter(({ uuid }) => uuid === gpu.uuid);
  const free = gpus.filter((_, device) => !taken.includes(device));
  const empty = free.filter((gpu) => on(gpu).length === 0);
  if (empty.length >= WANTED_GPUS) return empty;
  return free.filter((gpu) =>
    on(gpu).every(({ memoryMb }) => memoryMb < AGENT_LIMITS.gpuForeignMb),
  );
}

/** Resolves when a user's cell gets one of these devices, or waits while one is excluded. */
export async function waitUntilUserNeedsGpus(
  devices: readonly number[],
  services: Services,
  signal: AbortSignal,
): Promise<void> {
  const overlaps = (others: readonly number[] = []): boolean =>
    others.some((device) => devices.includes(device));
  for (;;) {
    for (const service of services) {
      const { hosts, kernels } = await service.status();
      // A service excludes a GPU on which it sees the doctor's kernels, as foreign processes.
      const isExcluded = hosts.some(({ excludedGpus }) => overlaps(excludedGpus));
      const wants = (kernel: KernelStatus): boolean =>
        overlaps(kernel.devices) || (isExcluded && kernel.queue[0]?.state === 'waiting');
      if (kernels.some(wants)) return;
    }
    await sleep(WATCH_MS, undefined, { signal });
  }
}

async function kernelsOf(services: Services): Promise<KernelStatus[]> {
  const all = await Promise.all(services.map((service) => service.status()));
  return all.flatMap(({ kernels }) => kernels);
}
