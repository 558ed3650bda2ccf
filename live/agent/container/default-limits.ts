import type { ContainerLimits } from './container-create-options.ts';

/** Default memory limit of one kernel's container, as a fraction of the machine's memory. */
const MEMORY_SHARE = 1 / 2;
/** Default CPU limit of one kernel's container, as a fraction of the machine's CPUs. */
const CPU_SHARE = 3 / 4;
const MB = 1024 * 1024;

/** Fields of the engine's `info` response. */
export interface EngineMachineInfo {
  NCPU?: number;
  MemTotal?: number;
  /** Whether the engine supports CPU limits. If not, it rejects requests that set one. */
  CpuCfsQuota?: boolean;
}

/** Replaces CPU and memory limits of 0 by the defaults for this machine. */
export function withDefaultLimits(
  machine: EngineMachineInfo,
  asked: ContainerLimits,
): ContainerLimits {
  const { NCPU = 0, MemTotal = 0, CpuCfsQuota = true } = machine;
  const cpus = CpuCfsQuota ? Math.round(NCPU * CPU_SHARE * 100) / 100 : 0;
  const memoryMb = Math.floor((MemTotal * MEMORY_SHARE) / MB);
  return { ...asked, cpus: asked.cpus || cpus, memoryMb: asked.memoryMb || memoryMb };
}
