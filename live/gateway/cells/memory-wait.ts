import { sharesGpu } from '../../../core/gpus/choice.ts';
import { occupies, roomMb } from '../../../core/gpus/handover.ts';
import { type Candidate, candidatesOfCell, sizeMb } from '../../../core/sharing/candidates.ts';
import { claimOf } from '../../../core/sharing/need.ts';
import type { Execution } from '../../../core/state/execution.ts';
import { hasCuda, isShareable } from '../../../core/state/gpu.ts';
import { canShare } from '../../../core/state/host.ts';
import type { State } from '../../../core/state/state.ts';
import { gbText } from '../../wire/gpu-memory.ts';
import type { Hosts } from '../hosts/hosts.ts';

/** Why a cell that would share a GPU cannot start; '' for other cells. */
export function memoryWait(state: State, hosts: Hosts, cell: Execution): string {
  if (!sharesGpu(state, cell)) return '';
  const candidates = candidatesOfCell(state, cell);
  if (candidates.length === 0) return '';
  const shareable = candidates.filter(({ host, gpu }) => isShareable(host.gpus[gpu]));
  if (shareable.length === 0) {
    const why = hosts.byNumber(candidates[0]!.host.id)?.gpuReport?.gpus[candidates[0]!.gpu]
      ?.whyWhole;
    return why === undefined ? '' : `The GPU cannot be shared, because ${why}.`;
  }
  const freeMb = ({ host, gpu, proc }: Candidate): number => Math.max(0, roomMb(host, gpu, proc));
  const open = shareable.filter(({ host, gpu }) => canShare(host, gpu));
  const [best] = open.sort((a, b) => freeMb(b) - freeMb(a));
  if (best === undefined) return 'A cell or job has asked for the whole GPU.';
  const { needMb } = claimOf(state, cell, sizeMb(best));
  const needs =
    needMb === 0
      ? 'Its need for GPU memory is not known yet'
      : `It needs ${gbText(needMb)} of GPU memory`;
  return `${needs}, and ${gbText(freeMb(best))} of ${gbText(sizeMb(best))} are free.${originOf(state, best, cell)}${holderOf(best, cell)}`;
}

/** Explains a need that is much larger than the memory which the notebook holds now. */
function originOf({ sessions }: State, { proc }: Candidate, cell: Execution): string {
  const { roomyRuns = 0, peakMb = 0 } = sessions[cell.session]!.gpuUse ?? {};
  if (roomyRuns > 0) return ' It gets a whole GPU, because an earlier cell ran out of memory.';
  return hasCuda(proc) && peakMb > 2 * proc.keptMb
    ? " The need is this notebook's peak so far, which a restart of the kernel resets."
    : '';
}

/** Names what is in the way if that is not a running cell, which other sentences explain. */
function holderOf({ host, gpu, proc }: Candidate, cell: Execution): string {
  const { cells, reservedFor } = host.gpus[gpu]!;
  if (reservedFor !== -1 && reservedFor !== cell.id)
    return ' An earlier cell gets that memory first.';
  const others = host.processes.filter((each) => each !== proc && occupies(each, gpu));
  const canGiveWay = cells === 0 && others.some(({ state }) => state === 'resident');
  return canGiveWay
    ? ' Notebooks that are in use hold the rest, and give way when they pause.'
    : '';
}
