import { servesPartition } from '../config/config.ts';
import type { HostType } from '../config/options.ts';
import type { Execution } from './execution.ts';
import { countBits, type Host } from './host.ts';
import type { HostConstraints } from './partitions.ts';
import type { SchedulerState } from './state.ts';

/**
 * Matches the `gpuType` of a session or cell with GPUs. In the simulator it is a label, which must
 * equal the host type's. On a live site it is a list of words that must all hold for a GPU: parts
 * of its name, such as `A100`, and least sizes, such as `40GB`.
 */

/** The bit set of all GPUs. */
export const ALL_GPU_BITS = -1;

const SIZE = /^(\d+(?:\.\d+)?)(G|GB|GiB|MB|MiB)$/i;
/** A card that is sold with 24 GB may report 22.5 GiB, so a requested GB is 10^9 bytes. */
const MB_PER_UNIT: Readonly<Record<string, number>> = { g: 953, gb: 953, gib: 1024, mb: 1, mib: 1 };

type Gpus = Pick<HostType, 'gpuModels' | 'gpuSizesMb' | 'gpuLabel'>;

/** The memory that a word such as `40GB` asks for; undefined for other words. */
function minMbOf(word: string): number | undefined {
  const [, amount, unit] = SIZE.exec(word) ?? [];
  return unit === undefined ? undefined : Number(amount) * MB_PER_UNIT[unit.toLowerCase()]!;
}

/** Rewrites a GPU size such as "40 GB", as host lists show it, to the single word "40GB". */
export function normalizeGpuSizeText(text: string): string {
  return text.replaceAll(/(\d) ([GM]i?B)\b/gi, '$1$2');
}

function partsOf(name: string): string[] {
  return name.toLowerCase().match(/[a-z0-9]+/g) ?? [];
}

/** Only whole parts of a name count: `rtx4090` names an "RTX 4090", but `L4` is no "L40S". */
function isNamed(model: string, word: string): boolean {
  const wanted = partsOf(word).join('');
  const parts = partsOf(model);
  for (let from = 0; from < parts.length; from++)
    for (let to = from + 1; to <= parts.length; to++)
      if (parts.slice(from, to).join('') === wanted) return true;
  return false;
}

/** The bit set of the GPUs for which every word of `gpuType` holds. */
export function gpuBitsMatchingType(gpus: Gpus, gpuType: string): number {
  const { gpuModels = [], gpuSizesMb = [], gpuLabel = '' } = gpus;
  const labels = normalizeGpuSizeText(gpuLabel).split(' ');
  const words = normalizeGpuSizeText(gpuType)
    .split(' ')
    .filter((word) => word !== '' && !labels.includes(word));
  let matching = 0;
  for (const [gpu, model] of gpuModels.entries()) {
    const holds = (word: string): boolean => {
      const minMb = minMbOf(word);
      return isNamed(model, word) || (gpuSizesMb[gpu] ?? 0) >= (minMb ?? Infinity);
    };
    if (words.every(holds)) matching |= 1 << gpu;
  }
  return matching;
}

/** Whether a host of this type has enough GPUs that match `gpuType`, and at least one. */
export function hasGpuType(
  type: Gpus & Pick<HostType, 'gpuType'>,
  gpuType: string,
  gpuMillis: number,
  sharesGpus: boolean,
): boolean {
  if (gpuType === '') return true;
  if (type.gpuModels === undefined) return gpuType === type.gpuType;
  const count = countBits(gpuBitsMatchingType(type, gpuType));
  // Where GPUs are not shared, the agent chooses among its GPUs, so all of them must match.
  return count * 1000 >= Math.max(1, gpuMillis) && (sharesGpus || count === type.gpuModels.length);
}

/** Whether the host has the type of GPU that a session or cell asks for, and is in its partition. */
export function meetsConstraints(
  state: SchedulerState,
  host: Host,
  { gpuType, partition, need }: HostConstraints & Pick<Execution, 'need'>,
): boolean {
  if (gpuType === '' && partition === undefined) return true;
  const type = state.hostTypes[host.type]!;
  return (
    servesPartition(type, partition) && hasGpuType(type, gpuType, need.gpuMillis, state.sharesGpus)
  );
}

/** The bit set of the host's GPUs that the cell may get. */
export function allowedGpuBits(state: SchedulerState, host: Host, cell: Execution): number {
  if (cell.gpuType === '' || state.site === undefined || cell.need.gpuMillis === 0)
    return ALL_GPU_BITS;
  if (!meetsConstraints(state, host, cell)) return 0;
  const type = state.hostTypes[host.type]!;
  const matching = gpuBitsMatchingType(type, cell.gpuType);
  return countBits(matching) === (type.gpuModels?.length ?? 0) ? ALL_GPU_BITS : matching;
}

/** Whether enough of the GPUs in the bit set `free` have the type that the cell asks for. */
export function hasAllowedGpus(
  state: SchedulerState,
  host: Host,
  cell: Execution,
  free: number,
): boolean {
  const allowed = allowedGpuBits(state, host, cell);
  return allowed === ALL_GPU_BITS || countBits(allowed & free) * 1000 >= cell.need.gpuMillis;
}

/** Combines several requests for a GPU type or size into one that requires all of them. */
export function combineGpuTypes(...gpuTypes: readonly (string | undefined)[]): string {
  return gpuTypes.filter(Boolean).join(' ');
}

/** A `gpuType` in words that follow "GPU", such as "of type A100 with at least 40 GB". */
export function gpuTypeText(gpuType: string): string {
  const words = [...new Set(normalizeGpuSizeText(gpuType).split(' '))];
  const name = words.filter((word) => !SIZE.test(word)).join(' ');
  const sizes = words.filter((word) => SIZE.test(word));
  const [largest = ''] = sizes.sort((a, b) => minMbOf(b)! - minMbOf(a)!);
  const [, amount, unit = ''] = SIZE.exec(largest) ?? [];
  const gb = /^m/i.test(unit) ? (Number(amount) / 1024).toFixed(1) : amount;
  return [name && `of type ${name}`, gb && `with at least ${gb} GB`].filter(Boolean).join(' ');
}
