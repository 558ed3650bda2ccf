import {
  gpuReportMatchesState,
  isLeavingReportedGpus,
} from '../../../../core/gpus/process-tracking.ts';
import type { ReplicaHeartbeat } from '../../../protocol/wire/messages.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { SchedulerLoop } from '../scheduler-loop.ts';

/** Tells the scheduler which GPUs a process keeps according to a heartbeat, if that has changed. */
export function reportKeptGpus(
  loop: SchedulerLoop,
  kernel: LiveKernel,
  host: string,
  { member, kept, exhaustedCell }: ReplicaHeartbeat,
): void {
  const { running } = kernel;
  if (running !== undefined && kept !== undefined) running.usesCuda = true;
  if (running !== undefined && running.cell === exhaustedCell && !running.isExhausted) {
    running.isExhausted = true;
    loop.post({ kind: 'memory-exhausted', session: kernel.session });
  }
  const replica = kernel.members.get(member);
  if (replica?.host !== host || gpuReportMatchesState(loop.core.state, replica.container, kept))
    return;
  const hasCellBegun = running !== undefined && !running.isPreparing;
  if (!hasCellBegun && isLeavingReportedGpus(loop.core.state, replica.container, kept)) return;
  loop.post({ kind: 'cards-kept', container: replica.container, kept });
}
