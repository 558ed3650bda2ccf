import { gracePeriodMs } from '../../log/grace-period.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { Member } from '../kernels/life.ts';
import { gracePeriodOf } from '../limits.ts';
import type { Uses } from '../shared.ts';
import type { LiveHost } from './hosts.ts';

/**
 * Whether any kernel still waits for a silent host. If so, gives up the replicas whose own grace
 * period is over: a cell that has run for hours gets minutes, but the host's other kernels need not
 * wait as long.
 */
export function isAwaited(
  { loop, table, limits }: Uses<'loop' | 'table' | 'limits'>,
  { id }: LiveHost,
  silentMs: number,
  giveUp: (kernel: LiveKernel, member: Member) => void,
): boolean {
  const gracePeriod = gracePeriodOf(limits);
  const over: [LiveKernel, Member][] = [];
  let waits = silentMs < gracePeriod.leastMs;
  for (const kernel of table)
    for (const member of kernel.members.values()) {
      if (member.host !== id || member.givenUp) continue;
      const { running } = kernel;
      const runsHere = running?.state === 'running' && running.executor === member.member;
      const ranMs = runsHere ? loop.now() - silentMs - running.startedAt : 0;
      if (silentMs < gracePeriodMs(gracePeriod, ranMs)) waits = true;
      else over.push([kernel, member]);
    }
  if (waits) for (const [kernel, member] of over) giveUp(kernel, member);
  return waits;
}
