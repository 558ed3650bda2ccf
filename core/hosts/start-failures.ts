import { backoffMs } from '../backoff.ts';
import type { Host } from '../state/host.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';

/** Keeps new work away from a host that sends heartbeats but cannot start containers. */

const FAILURES_IN_A_ROW = 3;
const FIRST_BACKOFF_MS = 10_000;
const MAX_BACKOFF_MS = 160_000;

export function hasRepeatedStartFailures({ failedStarts }: Host): boolean {
  return failedStarts !== undefined && failedStarts.count >= FAILURES_IN_A_ROW;
}

/**
 * Whether the host is failing, and enough other hosts could take the session instead. Without such
 * hosts, keeping work away gains nothing, and one broken kernelspec would stop a whole site.
 */
export function shouldAvoidFailingHost(
  host: Host,
  { replicaCount }: Pick<Session, 'replicaCount'>,
): boolean {
  return hasRepeatedStartFailures(host) && host.failedStarts!.healthyHosts >= replicaCount;
}

export function isBackedOff(
  { now }: SchedulerState,
  host: Host,
  session: Pick<Session, 'replicaCount'>,
): boolean {
  return shouldAvoidFailingHost(host, session) && now < host.failedStarts!.retryAt;
}

/** Counts a failed start. Starts that fail during one backoff do not lengthen the next. */
export function countFailedStart(state: SchedulerState, host: Host): void {
  host.failedStarts ??= { count: 0, backoffs: 0, retryAt: 0, healthyHosts: 0 };
  const failed = host.failedStarts;
  failed.count++;
  if (!hasRepeatedStartFailures(host) || state.now < failed.retryAt) return;
  const hosts = state.up.map((id) => state.hosts[id]!);
  failed.healthyHosts = hosts.filter(
    (each) => !each.isSuspect && !hasRepeatedStartFailures(each),
  ).length;
  failed.retryAt = state.now + backoffMs(FIRST_BACKOFF_MS, failed.backoffs++, MAX_BACKOFF_MS);
  state.effects.push({ kind: 'set-timer', timer: 'host-retry', key: host.id, at: failed.retryAt });
}
