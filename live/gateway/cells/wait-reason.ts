import type { WaitReport } from '../../../core/state/plan.ts';
import { waitText } from '../../../core/wait-text.ts';
import { gbText } from '../../wire/gpu-memory.ts';
import type { Hosts } from '../hosts/hosts.ts';
import type { LiveKernel } from '../kernels/kernel.ts';

/** The scheduler's reason for a wait in words, with what only the kernel's hosts know. */
export function waitReason(report: WaitReport, { members }: LiveKernel, hosts: Hosts): string {
  const { cause, shortage } = report;
  // Without the driver no process gives way, so the scheduler sees only a consequence.
  for (const { host } of members.values()) {
    const { driverError, number } = hosts.get(host) ?? {};
    if (driverError !== undefined && (shortage === undefined || shortage.host === number))
      return `Host ${host} cannot read its GPU driver, so no notebook there can give way: ${driverError}. Tell an administrator.`;
  }
  const use = shortage && hosts.byNumber(shortage.host)?.gpuReport?.gpus[shortage.gpu];
  const detail =
    cause === 'unshareable' && use?.whyWhole ? ` It is lent whole, because ${use.whyWhole}.` : '';
  return waitText(report, gbText) + detail;
}
