import { pluralize } from '../../../../core/number-text.ts';
import { JOB_SESSION_ID } from '../../../protocol/api/job-types.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import { isJobWithRetries } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { outageGraceMs, waitsThroughOutage } from '../kernels/lifecycle/host-outage.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';
import type { HostRegistry, LiveHost } from './host-registry.ts';

export type GiveUpReplicaCallback = (kernel: LiveKernel, member: ReplicaRecord) => void;

/** The kernels that have a running cell on the host. */
export function kernelsRunningOn(kernels: Iterable<LiveKernel>, host: string): LiveKernel[] {
  return [...kernels].filter(
    ({ running, members }) => members.get(running?.executor ?? -1)?.host === host,
  );
}

/** How long a kernel waits for a replica that has been out of reach for `silentMs`. */
export function replicaWaitMs(
  { loop, limits, hosts }: PickDependencies<'loop' | 'limits'> & { hosts: HostRegistry },
  kernel: LiveKernel,
  member: ReplicaRecord,
  silentMs: number,
): number {
  const { running } = kernel;
  const runsHere = running?.state === 'running' && running.executor === member.member;
  // A per-cell kernel's run ends with its container, so the site's only host keeps that.
  if (runsHere && kernel.isPerCell && hosts.isOneServer) return Number.POSITIVE_INFINITY;
  if (!runsHere) return limits.patienceLeastMs;
  const silentSince = loop.now() - silentMs;
  const pausedMs = outageGraceMs(running, limits);
  const isDead = hosts.get(member.host)?.hasHungUp || member.isExpiring;
  // An interrupt that was sent with the last heartbeat has not arrived either.
  const waits = !isDead && waitsThroughOutage(kernel, silentSince - limits.beatMs);
  return waits ? Math.max(pausedMs, limits.outageWaitMs) : pausedMs;
}

/** Tells the user what becomes of a running cell whose host is out of reach; '' if it does not wait. */
export function runningCellOutageNotice(
  { limits, hosts }: PickDependencies<'limits'> & { hosts: HostRegistry },
  kernel: LiveKernel,
): string {
  const host = kernel.members.get(kernel.running?.executor ?? 0)?.host;
  if (host === undefined || limits.outageWaitMs === 0 || hosts.get(host)?.hasHungUp) return '';
  if (!waitsThroughOutage(kernel, Number.POSITIVE_INFINITY) || kernel.running?.ending) return '';
  const minutes = pluralize(Math.ceil(limits.outageWaitMs / 60_000), 'minute');
  return (
    `${host} does not answer. The work goes on if that host is back within ${minutes}. ` +
    'Interrupt it to give it up, and to continue on another host.'
  );
}

/** The note for a cell that is paused because its kernel has no Raft majority; otherwise ''. */
export function noMajorityNotice(hosts: HostRegistry, { members, isPerCell }: LiveKernel): string {
  const voters = [...members.values()].filter(({ joined }) => joined);
  const silent = voters.map(({ host }) => host).filter((host) => !hosts.isHeard(host));
  if (isPerCell || silent.length === 0 || silent.length * 2 < voters.length) return '';
  return `Its kernel needs a majority of its replicas, and gets no answer from ${silent.sort().join(' and ')}. The work goes on when a majority is back.`;
}

/**
 * Whether any kernel still waits for a silent host. If so, gives up the replicas whose own wait is
 * over: a running cell may get minutes, but the host's other kernels need not wait as long.
 */
export function updateSilentHostWait(
  parts: PickDependencies<'loop' | 'table' | 'limits'> & { hosts: HostRegistry },
  { id }: LiveHost,
  silentMs: number,
  giveUp: GiveUpReplicaCallback,
): boolean {
  const over: [LiveKernel, ReplicaRecord][] = [];
  let waits = silentMs < parts.limits.patienceLeastMs;
  for (const kernel of parts.table)
    for (const member of kernel.members.values()) {
      if (member.host !== id || member.givenUp) continue;
      if (silentMs < replicaWaitMs(parts, kernel, member, silentMs)) waits = true;
      else over.push([kernel, member]);
    }
  if (waits) for (const [kernel, member] of over) giveUp(kernel, member);
  return waits;
}

/** Whether giving up the cell on a silent `host` could let its kernel or job continue elsewhere. */
export function couldContinueElsewhere(
  hosts: HostRegistry,
  { meta }: LiveKernel,
  { submit }: GatewayCell,
  host: LiveHost | undefined,
): boolean {
  if (meta.replicas > 1) return true;
  if (hosts.isOneServer) return false;
  if (meta.visits) return true;
  if (meta.sessionType === JOB_SESSION_ID) return isJobWithRetries(submit);
  return meta.language === 'python' && host?.hello?.store !== 'none';
}
