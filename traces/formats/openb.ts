import type { HostType } from '../../core/config/options.ts';
import { readTable } from '../tables/table.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';
import { jobImporter } from './jobs/importer.ts';
import { JOB_FORMATS } from './jobs/known-formats.ts';
import { hasTotalLabel } from './jobs/totals-row.ts';

const NODE_COLUMNS = ['sn', 'cpu_milli', 'memory_mib', 'gpu', 'model'] as const;
const MB_PER_MIB = 1.048576;
/**
 * Alibaba's pod and node lists give no GPU memory, so both are assumed to have this much per GPU.
 */
const VRAM_MB_PER_GPU = 16_000;
const MAX_MIB = 1e9;
const MAX_GPUS = 100_000;
const PRICE_PER_GPU_HOUR = 24.48 / 8;

const pods = jobImporter('openb', JOB_FORMATS.openb);

/** Imports Alibaba's 2023 pod list and, with --nodes, the hosts that the pods ran on. */
async function read(context: ImportContext): Promise<ImportResult> {
  const { nodes } = context.options;
  const imported = await pods.read(context);
  return nodes === '' ? imported : { ...imported, hostTypes: await readOpenbNodes(nodes) };
}

/**
 * The node list as host types: one for each distinct (CPU, memory, GPUs, model), most frequent
 * first, named after the model; `maxHosts` is how many nodes there are. Prices are in proportion to
 * GPUs.
 * @throws NbosError as `readTable`
 */
export async function readOpenbNodes(path: string): Promise<HostType[]> {
  const kinds = new Map<string, { count: number; type: Omit<HostType, 'name' | 'maxHosts'> }>();
  await readTable(path, { required: NODE_COLUMNS }, (row) => {
    if (hasTotalLabel(row)) return;
    const cpuMillis = row.integer(1);
    const memoryMb = Math.round(row.number(2, 0, MAX_MIB) * MB_PER_MIB);
    const gpus = row.integer(3, 0, MAX_GPUS);
    const gpuType = row.text(4);
    const vramMb = gpus * VRAM_MB_PER_GPU;
    const pricePerHour = gpus * PRICE_PER_GPU_HOUR;
    const type = { gpus, cpuMillis, memoryMb, vramMb, gpuType, speed: 1, pricePerHour };
    const key = JSON.stringify(type);
    const kind = kinds.get(key);
    if (kind === undefined) kinds.set(key, { count: 1, type });
    else kind.count++;
  });
  const names = new Map<string, number>();
  const sorted = [...kinds.values()].sort((a, b) => b.count - a.count);
  return sorted.map(({ count, type }) => {
    const base = `${type.gpuType || 'cpu'}-x${type.gpus}`;
    const before = names.get(base) ?? 0;
    names.set(base, before + 1);
    return { name: before === 0 ? base : `${base}-${before + 1}`, ...type, maxHosts: count };
  });
}

/** The importer for the pod lists of Alibaba's 2023 GPU cluster trace (openb). */
export const openbImporter: Importer = { ...pods, read };
