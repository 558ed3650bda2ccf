import { mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from 'pino';
import type { NbosError } from '../../core/errors.ts';
import { writeFileAtomically } from '../../util/files/atomic-write.ts';
import type { ContainerGpuSetup, GpuConsumer } from './gpu/access-control-types.ts';
import {
  type DiscoveredGpu,
  findGpus,
  type GpuInventory,
  type GpuSelection,
} from './gpu/discovery.ts';
import { HostGpuAccess, type HostGpuAccessOptions } from './gpu/host-gpu-access.ts';
import type { NvidiaQueryOptions } from './gpu/nvidia-smi.ts';

/**
 * Starts a host whose NVIDIA driver does not answer, as between a driver update and the reboot. The
 * host declares the GPUs of its last start and reports them as failed, so that only the cells that
 * need a GPU wait.
 */

/** A cache in the host's directory. Every start with a working driver rewrites it. */
const LAST_GPUS = 'last-gpus.json';

/**
 * The host's GPUs. With a `failure`, the driver did not answer, and these are the last known ones.
 * @throws NbosError gpu-device-invalid; gpu-unusable if no GPUs are known
 */
export async function findGpusOrLastKnown(
  selection: GpuSelection,
  folder: string,
  log: Logger,
  places?: NvidiaQueryOptions,
): Promise<{ inventory: GpuInventory; failure?: string }> {
  try {
    const inventory = await findGpus(selection, places);
    if (inventory.kind === 'nvidia')
      await remember(folder, inventory.gpus).catch((error) =>
        log.warn({ err: error }, 'the list of GPUs was not written'),
      );
    return { inventory };
  } catch (error) {
    const { code, message } = error as NbosError;
    const gpus = code === 'gpu-unusable' ? await recall(folder, selection) : [];
    if (gpus.length === 0) throw error;
    return { inventory: { kind: 'nvidia', gpus }, failure: message };
  }
}

async function remember(folder: string, gpus: readonly DiscoveredGpu[]): Promise<void> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  await writeFileAtomically(join(folder, LAST_GPUS), JSON.stringify(gpus));
}

async function recall(folder: string, { devices }: GpuSelection): Promise<DiscoveredGpu[]> {
  const stored = await readFile(join(folder, LAST_GPUS), 'utf8')
    .then(JSON.parse)
    .catch(() => []);
  const known: DiscoveredGpu[] = Array.isArray(stored) ? stored : [];
  if (devices.length === 0 || devices.includes('nvidia')) return known;
  // Versions up to 0.4.0 kept only the UUIDs.
  const unknown = { name: 'unknown', index: 0, memoryMb: 0, node: undefined };
  const gpus = devices.map(
    (uuid) => known.find((gpu) => gpu.uuid === uuid) ?? { ...unknown, uuid },
  );
  return gpus.sort((a, b) => a.index - b.index);
}

/** Keeps the last known GPUs out of use until the driver lists exactly the same GPUs again. */
export class BrokenDriverGpuAccess extends HostGpuAccess {
  readonly #gpus: readonly DiscoveredGpu[];
  readonly #places: NvidiaQueryOptions | undefined;
  #isBack = false;

  constructor(inventory: GpuInventory, log: Logger, setting: HostGpuAccessOptions) {
    super(inventory, log, setting);
    this.#gpus = inventory.gpus;
    this.#places = setting.nvidia;
  }

  override async check(
    ...args: Parameters<HostGpuAccess['check']>
  ): ReturnType<HostGpuAccess['check']> {
    const reason = this.#isBack ? '' : await this.#whyUnusable();
    if (reason !== '') return this.#gpus.map(() => ({ cause: 'dead', reason }));
    this.#isBack = true;
    return super.check(...args);
  }

  override async usedBy(kernels: readonly GpuConsumer[]): ReturnType<HostGpuAccess['usedBy']> {
    return this.#isBack ? super.usedBy(kernels) : kernels.map(() => []);
  }

  /**
   * Creates containers without GPUs, because a request for GPUs fails while the driver is broken.
   * GPUs cannot be added to a container later.
   */
  override creation(): ContainerGpuSetup {
    return { devices: [], deviceRequests: [], env: { CUDA_VISIBLE_DEVICES: '' } };
  }

  async #whyUnusable(): Promise<string> {
    const identity = ({ uuid, index, memoryMb, node }: DiscoveredGpu) => [
      uuid,
      index,
      memoryMb,
      node?.path,
    ];
    try {
      const { gpus } = await findGpus({ devices: this.uuids, count: undefined }, this.#places);
      const isSame = isDeepStrictEqual(gpus.map(identity), this.#gpus.map(identity));
      if (isSame && !this.isContained) return '';
      return "the driver works again, and an administrator must restart this host's service";
    } catch (error) {
      return `${(error as Error).message}; after a driver update, the machine needs a reboot`;
    }
  }
}
