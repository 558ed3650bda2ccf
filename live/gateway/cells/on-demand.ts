import type { ResourceVector } from '../../../core/state/resources.ts';
import { usualNeed } from '../../log/entries.ts';
import type { AgentHello } from '../../wire/messages.ts';
import type { Cell } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { hintsOf, needOfGpus } from '../kernels/request.ts';

/** When a cell takes its kernel's GPUs. `auto` is `when-needed` on hosts with real GPUs. */
export const TAKE_GPUS = ['auto', 'when-needed', 'always'] as const;
export type TakeGpus = (typeof TAKE_GPUS)[number];

/** Whether cells start without GPUs on this host. */
export function startsWithoutGpus(setting: TakeGpus, host: AgentHello | undefined): boolean {
  if (setting === 'always' || host === undefined) return false;
  return setting === 'when-needed' || (host.gpus > 0 && host.hasSimulatedGpus !== true);
}

/** The resources for a cell that has turned out to need exactly this many GPUs. */
export function needFor({ meta }: LiveKernel, { submit }: Cell, gpus: number): ResourceVector {
  const fits = ({ gpuMillis }: ResourceVector): boolean => Math.ceil(gpuMillis / 1000) === gpus;
  return [submit.need, usualNeed(meta)].find(fits) ?? needOfGpus(gpus);
}

/** Why a cell took GPUs or none, for `nbos explain`; '' if that is not known. */
export function gpuReasonOf({ submit, gpuReason, devices, attempt }: Cell): string {
  if (gpuReason) return `it needs a GPU, because ${gpuReason}`;
  if (submit.onDemand && !submit.asksForGpus)
    return attempt > 0 && devices.length === 0 ? 'it takes no GPU, because it can reach none' : '';
  // A cell that ended under an earlier gateway has no time, and no request either.
  if (submit.need.gpuMillis === 0 || submit.submittedAt === 0) return '';
  return hintsOf(submit).gpus === undefined
    ? "it takes its kernel's GPUs without a check of its code (see --take-gpus)"
    : 'it takes the GPUs that it asks for';
}
