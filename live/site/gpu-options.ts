import type { Logger } from 'pino';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import { NbosError } from '../../core/errors.ts';
import {
  AGENT_LIMITS,
  type AgentLimits,
  BrokenDriverGpuAccess,
  type DockerSettings,
  findGpus,
  findGpusOrLastKnown,
  type GpuAccessControl,
  type GpuSelection,
  HostGpuAccess,
  type OfferedResources,
  unusableGpuText,
  usableGpuMemoryMb,
} from '../agent/index.ts';
import type { Settings } from './settings.ts';

/** A host's GPUs, as passed to its agent. */
export interface AgentGpuSettings {
  capacity: OfferedResources;
  /** controls kernels' access to the host's GPU devices; undefined if the GPUs are simulated */
  gpuAccess: GpuAccessControl | undefined;
}

/**
 * Detects the GPUs of this machine. Those of a remote Docker engine cannot be detected.
 * With the host's data `folder`, a broken driver does not stop a host that has had GPUs before.
 * @throws NbosError usage, gpu-device-invalid, gpu-unusable
 */
export async function detectHostGpus(
  selection: GpuSelection,
  docker: DockerSettings | undefined,
  log: Logger,
  { gpuContextMb = AGENT_LIMITS.gpuContextMb }: Partial<AgentLimits> = {},
  folder?: string,
): Promise<AgentGpuSettings> {
  const isElsewhere = isDockerRemote(docker);
  if (isElsewhere && selection.devices.length > 0)
    throw new NbosError(
      'usage',
      `--gpu-device: kernels run on the engine at ${engineOf(docker)}, which has other devices`,
      'Run the agent on the machine of its engine, with --docker unix:///var/run/docker.sock.',
    );
  const { devices, count = isElsewhere ? 0 : undefined } = selection;
  const { inventory, failure } =
    folder === undefined
      ? { inventory: await findGpus({ devices, count }), failure: undefined }
      : await findGpusOrLastKnown({ devices, count }, folder, log);
  if (failure !== undefined) log.error(`this host starts without its GPUs: ${failure}`);
  const { kind, gpus } = inventory;
  const models = gpus.map(({ name, memoryMb }) => `${name}, ${Math.round(memoryMb / 1024)} GB`);
  const capacity = {
    ...capacityOf(gpus.length),
    ...(kind === 'pretend' && { hasSimulatedGpus: true }),
    ...(kind === 'nvidia' && {
      gpuModels: [...new Set(models)],
      gpuList: gpus.map(({ name, memoryMb }) => ({ model: name, memoryMb })),
    }),
  };
  for (const gpu of inventory.leftOut ?? [])
    log.warn({ reason: unusableGpuText(gpu) }, 'a GPU is left out');
  const isReal = kind === 'nvidia' ? gpus.length > 0 : gpus.some(({ node }) => node !== undefined);
  if (!isReal) return { capacity, gpuAccess: undefined };
  const Access = failure === undefined ? HostGpuAccess : BrokenDriverGpuAccess;
  const gpuAccess = new Access(inventory, log, { contained: docker !== undefined });
  const { enforced, reason } = gpuAccess;
  const names = gpus.map(({ name }) => name);
  log.info(
    { kind, names, enforced, ...(reason === undefined ? {} : { reason }) },
    'GPUs of this host',
  );
  const vramMb = usableGpuMemoryMb(inventory, gpuContextMb) || capacity.vramMb;
  return { capacity: { ...capacity, vramMb }, gpuAccess };
}

function engineOf(docker: DockerSettings | undefined): string {
  return docker === undefined ? '' : docker.engine || process.env['DOCKER_HOST'] || '';
}

/** Whether kernels run on a Docker engine that may be on another machine. */
export function isDockerRemote(docker: DockerSettings | undefined): boolean {
  return engineOf(docker).startsWith('tcp:');
}

/** The capacity of a host with `gpus` GPUs. CPU and memory are simulator defaults, not measured. */
function capacityOf(gpus: number): OfferedResources {
  const [type] = hostTypesOf(resolveConfig({ gpusPerHost: gpus }));
  const { cpuMillis, memoryMb, vramMb } = type!;
  return { gpus, cpuMillis, memoryMb, vramMb };
}

/** The GPUs requested for one host. By default, all that the driver reports. */
export function resolveGpuSelection(given: Settings): GpuSelection {
  return { devices: given['gpu-device'] ?? [], count: given['gpus-per-host'] };
}

/**
 * Divides the devices of --gpu-device evenly among `hosts` hosts on this machine. Undefined if no
 * devices are named.
 * @throws NbosError usage, gpu-device-invalid, gpu-unusable
 */
export async function divideGpusAmongHosts(
  given: Settings,
  hosts: number,
): Promise<string[][] | undefined> {
  const devices = given['gpu-device'] ?? [];
  if (devices.length === 0) return undefined;
  if (given['gpus-per-host'] !== undefined)
    throw new NbosError(
      'usage',
      '--gpu-device and --gpus-per-host: hosts have either these devices or pretend ones',
      'Leave one of them out.',
    );
  const { gpus } = await findGpus({ devices, count: undefined });
  const names = gpus.map(({ name, uuid }) => uuid || name);
  return Array.from({ length: hosts }, (_, host) =>
    names.slice(
      Math.floor((host * names.length) / hosts),
      Math.floor(((host + 1) * names.length) / hosts),
    ),
  );
}
