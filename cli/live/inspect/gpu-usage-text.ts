import { usedMb } from '../../../core/gpus/usage.ts';
import {
  type GpuWithNamedHolders,
  holderActivityText,
  holderNameText,
  type NamedClusterGpuUsage,
  type NamedGpuHolder,
  parkedHolderText,
  queuePositionText,
} from '../../../live/protocol/api/gpu-usage.ts';
import { gbText } from '../../../live/protocol/wire/gpu-memory.ts';
import { textTable } from '../../../util/text/text-table.ts';

/** The table of who is on each GPU, who is parked and who waits; '' without GPUs. */
export function gpuUsageText({ gpus, parked, waiting, heldUp = [] }: NamedClusterGpuUsage): string {
  const rows = [
    ...gpus.flatMap((gpu) => {
      const empty = ['', '', '', gpu.isExcluded ? 'out of use' : 'free'];
      const holders = gpu.holders.map((each) => rowOf(each, holderActivityText(each)));
      if (holders.length === 0 || gpu.isExcluded) holders.unshift(empty);
      return group(`${gpu.host}:${gpu.gpu}`, usedText(gpu), holders);
    }),
    ...group(
      'parked in RAM',
      '',
      parked.map((each) => rowOf(each, parkedHolderText(each))),
    ),
    ...group('waiting', '', [
      ...waiting.map((each, place) => rowOf(each, queuePositionText(each, place))),
      ...heldUp.map((each) => rowOf(each, holderActivityText(each))),
    ]),
  ];
  if (rows.length === 0) return '';
  return textTable(['GPU', 'used', 'who', 'what', 'memory', 'state'], rows, { right: [1, 4] });
}

function group(title: string, used: string, rows: readonly string[][]): string[][] {
  return rows.map((row, at) => (at === 0 ? [title, used, ...row] : ['', '', ...row]));
}

function usedText(gpu: GpuWithNamedHolders): string {
  return gpu.totalMb === 0 ? '' : `${(usedMb(gpu) / 1024).toFixed(1)} of ${gbText(gpu.totalMb)}`;
}

function rowOf(holder: NamedGpuHolder, state: string): string[] {
  const { user = '' } = holder;
  const memoryMb = holder.neededMb ?? holder.memoryMb;
  return [user, holderNameText(holder), memoryMb === 0 ? '' : gbText(memoryMb), state];
}
