import { hostTypesOf } from '../../../../core/config/config.ts';
import type { HostType } from '../../../../core/config/options.ts';
import { gpuBitsMatchingType } from '../../../../core/state/gpu-type-matching.ts';
import { MAX_DEVICES } from '../../../../core/state/host.ts';
import type { SchedulerState } from '../../../../core/state/state.ts';
import type { AgentHello } from '../../../protocol/wire/messages.ts';

/** Turns what an agent says about its machine into a host type for the scheduler. */

export type HostGpuSpecs = Pick<HostType, 'gpuType' | 'gpuModels' | 'gpuSizesMb' | 'gpuLabel'>;

const NVIDIA_MODEL = /\b([ABHKLPTV]\d|G[BH]\d|[RG]TX)/i;

/** Whether a configured `gpuType` is an operator's label, such as "large", and not a GPU model. */
export function isGpuTypeLabel(gpuType: string): boolean {
  return gpuType !== '' && !NVIDIA_MODEL.test(gpuType);
}

/** The names and sizes of a host's first `most` GPUs; undefined unless they are real. */
export function gpuListOf(hello: AgentHello, max = MAX_DEVICES): HostGpuSpecs | undefined {
  const gpus = (hello.gpuList ?? []).slice(0, max);
  if (gpus.length === 0) return undefined;
  const gpuModels = gpus.map(({ model }) => model);
  const gpuSizesMb = gpus.map(({ memoryMb }) => memoryMb);
  return { gpuType: [...new Set(gpuModels)].join(' + '), gpuModels, gpuSizesMb };
}

/**
 * Builds a joining host's type from its agent's report; undefined if the report adds nothing to the
 * `requested` type. Without `lendsAll`, the host counts as having `gpusPerHost` GPUs.
 */
export function hostTypeFromReport(
  { config }: SchedulerState,
  requested: HostType,
  hello: AgentHello,
  lendsAll: boolean,
): HostType | undefined {
  const real = gpuListOf(hello);
  const hasTypes = config.hostTypes.length > 0;
  if (real === undefined && (!lendsAll || (hasTypes && config.fixed))) return undefined;
  const gpus = lendsAll || hasTypes ? Math.min(hello.gpus, MAX_DEVICES) : requested.gpus;
  const configured = config.hostTypes.find(
    (type) => type.gpus === gpus && gpuBitsMatchingType(real ?? {}, type.gpuType) !== 0,
  );
  // Hosts get labels in the order of `hostTypes`, except those that a renting site owns.
  const keepsLabel = isGpuTypeLabel(requested.gpuType) && (config.fixed || !lendsAll);
  if (keepsLabel) return { ...requested, ...gpuListOf(hello, requested.gpus), maxHosts: 0 };
  const nominal = hostTypesOf({ ...config, hostTypes: [], gpusPerHost: gpus })[0]!;
  const { cpus = 0, memoryMb = 0 } = hello.machine ?? {};
  return {
    ...nominal,
    // Count at least the nominal CPU and memory. Cells book those with each GPU, so a smaller
    // figure would leave GPUs unused.
    cpuMillis: Math.max(nominal.cpuMillis, Math.round(cpus * 1000)),
    memoryMb: Math.max(nominal.memoryMb, Math.round(memoryMb)),
    ...configured,
    ...gpuListOf(hello, gpus),
    maxHosts: 0,
  };
}

/** Describes a host's GPUs for people, as in "2 × NVIDIA L4 (22 GB)". */
export function gpuListText({ gpuModels = [], gpuSizesMb = [] }: HostGpuSpecs): string {
  const names = gpuModels.map(
    (model, gpu) => `${model || 'GPU'} (${Math.round(gpuSizesMb[gpu]! / 1024)} GB)`,
  );
  const countOf = (name: string): number => names.filter((each) => each === name).length;
  return Array.from(new Set(names), (name) => `${countOf(name)} × ${name}`).join(' and ');
}
