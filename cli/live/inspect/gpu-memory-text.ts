import type { HostStatus } from '../../../live/api/admin-types.ts';
import { type GpuMemoryUse, gbText, memoryParts } from '../../../live/wire/gpu-memory.ts';
import { textTable } from '../../../traces/files/text-table.ts';

const BAR_WIDTH = 20;
const SIGNS = { running: '#', idle: '=', outside: 'x', free: '.' };

/** A table with a bar of memory for each real GPU, or '' if there is none. */
export function gpuMemoryText(hosts: readonly HostStatus[]): string {
  const rows = hosts.flatMap(({ id, gpuMemory = [] }) =>
    gpuMemory.map((gpu, number) => [
      `${id}:${number}`,
      barOf(gpu),
      ...memoryParts(gpu).map(({ mb }) => gbText(mb)),
      gpu.whyWhole === undefined ? '' : `never shared: ${gpu.whyWhole}`,
    ]),
  );
  const parts = Object.entries(SIGNS).map(([name, sign]) => `${sign} ${name}`);
  const header = ['GPU', 'memory', ...parts, 'note'];
  return rows.length === 0 ? '' : textTable(header, rows, { right: [2, 3, 4, 5] });
}

function barOf(gpu: GpuMemoryUse): string {
  let bar = '';
  let sumMb = 0;
  for (const { name, mb } of memoryParts(gpu)) {
    sumMb += mb;
    bar = bar.padEnd(Math.round(BAR_WIDTH * Math.min(1, sumMb / gpu.totalMb)), SIGNS[name]);
  }
  return `[${bar}]`;
}
