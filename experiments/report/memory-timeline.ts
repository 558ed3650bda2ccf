import { readReport, readRun } from '../../traces/runs/run-folder.ts';
import type { MemorySample } from '../figures/gpu-memory-figure.ts';

const HOUR_MS = 3_600_000;

/**
 * Sums the samples of a run's gpus.csv over all GPUs. Memory that is leased counts as its holder's.
 * With `wholeGpuMb`, each waiting cell is taken to wait for a GPU of that size.
 */
export async function readMemoryTimeline(folder: string, wholeGpuMb = 0): Promise<MemorySample[]> {
  const table = await readReport(folder, 'gpus.csv');
  // Drivers count 1,024 MB to a GB, and the simulator's options 1,000.
  const mbPerGb = readRun(folder)['live'] === true ? 1024 : 1000;
  const samples: MemorySample[] = [];
  let gb = { running: 0, idle: 0, outside: 0, parked: 0, waiting: 0 };
  let totalGb = 0;
  for (let row = 0; row < table.rows; row++) {
    const value = (column: string): number => table.numbers(column)[row]!;
    totalGb += value('total_mb') / mbPerGb;
    for (const layer of ['running', 'idle', 'outside', 'parked', 'waiting'] as const)
      gb[layer] += value(`${layer}_mb`) / mbPerGb;
    gb[value('running_cells') > 0 ? 'running' : 'idle'] += value('reserved_mb') / mbPerGb;
    if (value('host') !== -1) continue;
    gb.waiting += (wholeGpuMb * value('waiting_cells') || value('queued_mb')) / mbPerGb;
    const hour = value('time_ms') / HOUR_MS;
    // The first sample of a run precedes its hosts.
    if (hour > 0) samples.push({ hour, totalGb, gb, errors: value('new_oom_errors') });
    gb = { running: 0, idle: 0, outside: 0, parked: 0, waiting: 0 };
    totalGb = 0;
  }
  return samples;
}
