import {
  type Candidate,
  candidatesOfCell,
  claimOf,
  sizeMb,
} from '../../../core/allocation/candidates.ts';
import { isNewcomer } from '../../../core/allocation/offers.ts';
import { MAX_JOBS_PER_GPU, sweepMb, sweepReadyAt } from '../../../core/allocation/sweeps.ts';
import { occupies, roomMb } from '../../../core/gpus/booking.ts';
import { sharesGpu } from '../../../core/gpus/choice.ts';
import type { Execution } from '../../../core/state/execution.ts';
import { hasCuda, isShareable } from '../../../core/state/gpu.ts';
import { canShare } from '../../../core/state/host.ts';
import { reservedAgainst } from '../../../core/state/nominations.ts';
import type { State } from '../../../core/state/state.ts';
import { gbText } from '../../wire/gpu-memory.ts';
import type { Hosts } from '../hosts/hosts.ts';

/** Why a job waits for its user's other jobs, whatever memory is free; otherwise ''. */
export function sweepWait(state: State, job: Execution): string {
  if (job.sharing?.sweep === undefined || !sharesGpu(state, job)) return '';
  const turns = candidatesOfCell(state, job)
    .filter(({ host, gpu }) => isShareable(host.gpus[gpu]) && canShare(host, gpu))
    .map(({ host, gpu }) => sweepReadyAt(state, job, host, gpu));
  if (turns.length === 0 || turns.some((at) => at <= state.now)) return '';
  return turns.every((at) => at === Infinity)
    ? `At most ${MAX_JOBS_PER_GPU} of your jobs share one GPU.`
    : 'It starts once the GPU memory of your previous job has been measured.';
}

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
  if (cell.state !== 'suspended' && cell.sharing?.repeat !== undefined)
    return 'It gets a whole GPU, because the same code has just failed. Changed code does not wait for that.';
  const claim = claimOf(state, cell, best);
  const { needMb } = claim;
  const isThere = needMb === 0 && occupies(best.proc, best.gpu);
  if (isThere) return 'An earlier cell gets its turn on this GPU first.';
  const needs = isNewcomer(best, claim)
    ? 'It needs GPU memory to start CUDA'
    : `It needs ${gbText(needMb)} of GPU memory`;
  return `${needs}, and ${gbText(freeMb(best))} of ${gbText(sizeMb(best))} are free.${originOf(state, best, cell)}${holderOf(state, best, cell)}`;
}

/** Explains a need that is larger than the memory which the notebook holds now. */
function originOf(state: State, { proc }: Candidate, cell: Execution): string {
  if (cell.state === 'suspended') return '';
  if (cell.sharing?.sweep !== undefined && sweepMb(state, cell) > 0)
    return ' That is what a running job of the same program holds.';
  const isOwed =
    hasCuda(proc) && (state.sessions[cell.session]!.gpuUse?.neededMb ?? 0) > proc.keptMb;
  return isOwed ? ' The notebook had that much before it gave way.' : '';
}

/** Names what is in the way if that is not a running cell, which other sentences explain. */
function holderOf(state: State, { host, gpu, proc }: Candidate, cell: Execution): string {
  const { cells } = host.gpus[gpu]!;
  if ((reservedAgainst(state, host, cell) & (1 << gpu)) !== 0)
    return ' An earlier cell gets that memory first.';
  const others = host.processes.filter((each) => each !== proc && occupies(each, gpu));
  const canGiveWay = cells === 0 && others.some(({ state }) => state === 'resident');
  return canGiveWay
    ? ' Notebooks that are in use hold the rest, and give way when they pause.'
    : '';
}
