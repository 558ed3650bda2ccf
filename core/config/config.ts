import {
  type Config,
  type HostType,
  OPTIONS,
  type OptionName,
  type PartialConfig,
} from './options.ts';

/** Per-GPU share of the default host (64,000 mCPU, 488,000 MB, 128,000 MB VRAM at 8 GPUs). */
const CPU_MILLIS_PER_GPU = 8_000;
const MEMORY_MB_PER_GPU = 61_000;
const VRAM_MB_PER_GPU = 16_000;
const DEFAULT_HOST_GPUS = 8;

/** Layers configurations over the defaults; later layers win. */
export function resolveConfig(...layers: readonly PartialConfig[]): Config {
  const config: Record<string, unknown> = {};
  for (const key of Object.keys(OPTIONS) as OptionName[]) config[key] = OPTIONS[key].default;
  for (const layer of layers) {
    for (const [key, value] of Object.entries(layer)) {
      if (value !== undefined) config[key] = value;
    }
  }
  // Reserving a host for the oldest cell would override the order that the policy has chosen.
  if (config['queueOrder'] === 'policy' && layers.every((each) => each.starvationMs === undefined))
    config['starvationMs'] = 0;
  // A copy, because V8 keeps an object that grew key by key as a slow hash table.
  return { ...config } as unknown as Config;
}

/** Values for newer options that reproduce the behaviour of versions without those options. */
export const LEGACY_OPTION_VALUES: PartialConfig = {
  gpuMemory: 'reloaded',
  idleBufferHosts: 0,
  modelSizesFrom: 'options',
  oversizedShare: 0,
  scriptShare: 0,
  stayingShare: 0,
};

/** The complete configuration of a recorded run, which an earlier version may have written. */
export function resolveRecordedConfig(stored: PartialConfig): Config {
  return resolveConfig(LEGACY_OPTION_VALUES, stored);
}

/** The configured host types or, if there are none, one default type with `gpusPerHost` GPUs. */
export function hostTypesOf(config: Config): readonly HostType[] {
  if (config.hostTypes.length > 0) return config.hostTypes;
  const gpus = config.gpusPerHost;
  const share = Math.max(1, gpus);
  return [
    {
      name: 'default',
      gpus,
      cpuMillis: CPU_MILLIS_PER_GPU * share,
      memoryMb: MEMORY_MB_PER_GPU * share,
      vramMb: VRAM_MB_PER_GPU * gpus,
      gpuType: '',
      speed: 1,
      maxHosts: config.hosts,
      pricePerHour: (config.hostPricePerHour * gpus) / DEFAULT_HOST_GPUS,
    },
  ];
}

/** Whether work of this partition may run on hosts of this type. */
export function servesPartition(
  type: Pick<HostType, 'partitions'>,
  partition: string | undefined,
): boolean {
  return partition === undefined || type.partitions?.includes(partition) === true;
}

export interface HostCountBounds {
  readonly min: number;
  readonly initial: number;
  readonly max: number;
}

/**
 * The minimum, initial and maximum number of hosts. The maximum is `config.hosts`, or the sum of
 * the host types' limits if that is lower. It also caps the other two numbers.
 */
export function hostCountBoundsOf(config: Config): HostCountBounds {
  const allowed = hostTypesOf(config).reduce((sum, type) => sum + type.maxHosts, 0);
  const max = Math.min(config.hosts, allowed);
  if (config.fixed) return { min: max, initial: max, max };
  const min = Math.min(config.minHosts, max);
  return { min, initial: Math.min(min + config.bufferHosts, max), max };
}

/** The memory of each GPU of a host of this type. */
export function gpuSizesOf({ gpuSizeMb }: Config, type: HostType): number[] {
  const usualMb = gpuSizeMb || Math.floor(type.vramMb / type.gpus);
  return Array.from({ length: type.gpus }, (_, gpu) => type.gpuSizesMb?.[gpu] ?? usualMb);
}
