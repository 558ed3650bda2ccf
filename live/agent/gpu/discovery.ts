import { existsSync } from 'node:fs';
import { NbosError } from '../../../core/errors.ts';
import { type DeviceNode, statDeviceNode, statDeviceNodes } from './device-node.ts';
import {
  DEFAULT_NVIDIA_QUERY_OPTIONS,
  detectNvidiaGpus,
  type NvidiaQueryOptions,
  type UnusableGpu,
} from './nvidia-smi.ts';

/** One GPU of a host. Its device id is its index in `GpuInventory.gpus`. */
export interface DiscoveredGpu {
  readonly name: string;
  /** The GPU's index as nvidia-smi reports it, or 0 for a simulated GPU. */
  readonly index: number;
  /** NVIDIA UUID, or '' for a simulated GPU. */
  readonly uuid: string;
  /** Total memory of the GPU in MB, or 0 if unknown. */
  readonly memoryMb: number;
  /** Set if the GPU has no memory of its own. `memoryMb` is then the host's. */
  readonly isUnified?: true;
  /** The device file. Undefined for a simulated GPU without one, and on WSL2. */
  readonly node: DeviceNode | undefined;
}

/** The GPUs that a host offers to kernels, as found by `findGpus`. `pretend` GPUs are simulated. */
export interface GpuInventory {
  readonly kind: 'nvidia' | 'pretend' | 'none';
  readonly gpus: readonly DiscoveredGpu[];
  readonly leftOut?: readonly UnusableGpu[];
}

/** The operator's choice of GPUs for a host. */
export interface GpuSelection {
  /** --gpu-device: character devices that stand in for GPUs, NVIDIA UUIDs, or `nvidia` for all. */
  readonly devices: readonly string[];
  /** Number of simulated GPUs. Undefined means to detect real ones. */
  readonly count: number | undefined;
}

const MAX_GPUS = 31;

/**
 * Finds this host's GPUs: the named devices, `count` simulated ones, or all NVIDIA GPUs.
 * @throws NbosError gpu-device-invalid, gpu-unusable
 */
export async function findGpus(
  selection: GpuSelection,
  places = DEFAULT_NVIDIA_QUERY_OPTIONS,
): Promise<GpuInventory> {
  const { devices, count } = selection;
  if (devices.length > 0 && count !== undefined && count !== devices.length)
    throw invalid(`${count} GPUs were asked for, and ${devices.length} --gpu-device named`);
  const instance = devices.find((name) => name.startsWith('MIG-'));
  if (instance !== undefined) throw invalid(`--gpu-device ${instance}: MIG is not supported`);
  if (devices.some((name) => name.startsWith('/') || !/^(nvidia$|GPU-)/.test(name))) {
    const nodes = await statDeviceNodes(devices);
    const gpus = nodes.map((node) => ({ ...pretend(node.path), node }));
    return checked({ kind: 'pretend', gpus });
  }
  if (devices.length === 0 && count !== undefined) {
    const gpus = Array.from({ length: count }, () => pretend('pretend'));
    return checked({ kind: count > 0 ? 'pretend' : 'none', gpus });
  }
  const found = await nvidiaInventory(places);
  return devices.length === 0 || devices.includes('nvidia') ? found : chosen(found, devices);
}

async function nvidiaInventory(places: NvidiaQueryOptions): Promise<GpuInventory> {
  const { gpus: found, leftOut } = await detectNvidiaGpus(places);
  // WSL2 has one device file for all GPUs, /dev/dxg.
  const hasNodes = found.every(({ path }) => existsSync(path));
  const gpus = await Promise.all(
    found.map(async ({ path, ...gpu }) => ({
      ...gpu,
      node: hasNodes ? await statDeviceNode(path) : undefined,
    })),
  );
  return checked({ kind: gpus.length > 0 ? 'nvidia' : 'none', gpus, leftOut });
}

/**
 * Selects GPUs by UUID, keeping CUDA's bus order.
 * @throws NbosError gpu-device-invalid
 */
function chosen(found: GpuInventory, uuids: readonly string[]): GpuInventory {
  // Accept the UUID of a GPU that exists but is unusable, so that the agent can restart with the
  // same --gpu-device options after a GPU has failed.
  const isLeftOut = (uuid: string): boolean =>
    (found.leftOut ?? []).some(({ gpu }) => gpu === uuid);
  const missing = uuids.find(
    (uuid) => !found.gpus.some((gpu) => gpu.uuid === uuid) && !isLeftOut(uuid),
  );
  if (missing !== undefined) throw invalid(`--gpu-device ${missing}: this host has no such GPU`);
  return { ...found, gpus: found.gpus.filter(({ uuid }) => uuids.includes(uuid)) };
}

function pretend(name: string): DiscoveredGpu {
  return { name, index: 0, uuid: '', memoryMb: 0, node: undefined };
}

/** Total GPU memory for cells, after reserving one context per device. 0 if unknown. */
export function usableGpuMemoryMb({ gpus }: GpuInventory, contextMb: number): number {
  return gpus.reduce((sum, { memoryMb }) => sum + Math.max(0, memoryMb - contextMb), 0);
}

function checked(inventory: GpuInventory): GpuInventory {
  if (inventory.gpus.length > MAX_GPUS)
    throw invalid(`${inventory.gpus.length} GPUs on one host: at most ${MAX_GPUS} are supported`);
  return inventory;
}

function invalid(reason: string): NbosError {
  return new NbosError(
    'gpu-device-invalid',
    reason,
    '`nvidia-smi -L` lists GPUs with their uuids, and --gpu-device nvidia takes them all.',
  );
}
