import type { ResourceVector } from '../../../../core/state/resources.ts';
import { defaultCellResources } from '../../../protocol/log/entries.ts';
import type { AgentHello } from '../../../protocol/wire/messages.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import { resourcesOfGpus, schedulingHintsOf } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';

/** When a cell takes its kernel's GPUs. `auto` is `when-needed` on hosts with real GPUs. */
export const TAKE_GPUS_MODES = ['auto', 'when-needed', 'always'] as const;
export type TakeGpusMode = (typeof TAKE_GPUS_MODES)[number];

/** Whether cells start without GPUs on this host. */
export function startsWithoutGpus(setting: TakeGpusMode, host: AgentHello | undefined): boolean {
  if (setting === 'always' || host === undefined) return false;
  return setting === 'when-needed' || (host.gpus > 0 && host.hasSimulatedGpus !== true);
}

/** The resources for a cell that has turned out to need exactly this many GPUs. */
export function resourcesForGpuCount(
  { meta }: LiveKernel,
  { submit }: GatewayCell,
  gpus: number,
): ResourceVector {
  const fits = ({ gpuMillis }: ResourceVector): boolean => Math.ceil(gpuMillis / 1000) === gpus;
  return [submit.need, defaultCellResources(meta)].find(fits) ?? resourcesOfGpus(gpus);
}

/** Why a cell took GPUs or none, for `nbos explain`; '' if that is not known. */
export function gpuNeedReasonText({ submit, gpuReason, devices, attempt }: GatewayCell): string {
  if (gpuReason) return `it needs a GPU, because ${gpuReason}`;
  if (submit.onDemand && !submit.asksForGpus)
    return attempt > 0 && devices.length === 0 ? 'it takes no GPU, because it can reach none' : '';
  // A cell that ended under an earlier gateway has no time, and no request either.
  if (submit.need.gpuMillis === 0 || submit.submittedAt === 0) return '';
  return schedulingHintsOf(submit).gpus === undefined
    ? "it takes its kernel's GPUs without a check of its code (see --take-gpus)"
    : 'it takes the GPUs that it asks for';
}
