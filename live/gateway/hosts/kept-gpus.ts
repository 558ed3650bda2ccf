import { agreesWithState } from '../../../core/gpus/processes.ts';
import type { KernelPosition } from '../../wire/messages.ts';
import type { CoreLoop } from '../core-loop.ts';
import type { LiveKernel } from '../kernels/kernel.ts';

/** Tells the scheduler which GPUs a process keeps according to a heartbeat, if that has changed. */
export function reportKept(
  loop: CoreLoop,
  kernel: LiveKernel,
  host: string,
  { member, kept, exhaustedCell }: KernelPosition,
): void {
  const { running } = kernel;
  if (running !== undefined && kept !== undefined) running.usesCuda = true;
  if (running !== undefined && running.cell === exhaustedCell && !running.isExhausted) {
    running.isExhausted = true;
    loop.post({ kind: 'memory-exhausted', session: kernel.session });
  }
  const replica = kernel.members.get(member);
  if (replica?.host !== host || agreesWithState(loop.core.state, replica.container, kept)) return;
  loop.post({ kind: 'cards-kept', container: replica.container, kept });
}
