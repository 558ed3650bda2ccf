import type { WaitReport } from '../../../../core/state/cell-plan-types.ts';
import { cellWaitText, type ExplanationAudience } from '../../../../core/wait-reason-text.ts';
import { gbText } from '../../../protocol/wire/gpu-memory.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import type { LiveKernel } from '../kernels/kernel.ts';

/**
 * Explains a cell's wait in words: the scheduler's reason, plus details from the kernel's hosts.
 */
export function cellWaitReasonText(
  report: WaitReport,
  { members }: LiveKernel,
  hosts: HostRegistry,
  reader: ExplanationAudience,
): string {
  const { cause, shortage } = report;
  // Report a driver failure first. No process can give way without the driver, so the scheduler's
  // reason would only be a symptom.
  for (const { host } of members.values()) {
    const { driverError, number } = hosts.get(host) ?? {};
    if (driverError !== undefined && (shortage === undefined || shortage.host === number))
      return `Host ${host} cannot read its GPU driver, so no notebook there can give way: ${driverError}. Tell an administrator.`;
  }
  const use = shortage && hosts.byNumber(shortage.host)?.gpuReport?.gpus[shortage.gpu];
  const detail =
    cause === 'unshareable' && use?.whyWhole ? ` It is lent whole, because ${use.whyWhole}.` : '';
  return cellWaitText(report, gbText, reader) + detail;
}
