import { setTimeout as sleep } from 'node:timers/promises';
import type { KernelReport } from '../protocol/wire/messages.ts';

const POLL_MS = 250;

interface DrainedReplicas {
  readonly size: number;
  readonly mustSaveNow: boolean;
  reports(): readonly KernelReport[];
}

/**
 * Resolves once all kernels have left this host, or after `limitMs`. Also resolves after `quietMs`
 * without a running cell or a migration: the remaining kernels then have nowhere to go, and other
 * hosts have their logs too. Resolves at once if the hosts that are needed to save a running cell
 * are shutting down.
 */
export async function waitUntilDrained(
  replicas: DrainedReplicas,
  limitMs: number,
  quietMs: number,
  isMoving: () => boolean,
): Promise<void> {
  const end = performance.now() + limitMs;
  let [size, quietFrom] = [replicas.size, performance.now()];
  while (replicas.size > 0 && !replicas.mustSaveNow && performance.now() < end) {
    if (replicas.size !== size || isMoving() || replicas.reports().some(runsHere)) {
      size = replicas.size;
      quietFrom = performance.now();
    }
    if (performance.now() - quietFrom >= quietMs) return;
    await sleep(POLL_MS);
  }
}

function runsHere({ member, open }: KernelReport): boolean {
  return open.some(({ attempt, executor }) => attempt > 0 && executor === member);
}
