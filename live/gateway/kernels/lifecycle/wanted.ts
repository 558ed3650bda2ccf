import { holdsOnlyGraphs } from '../../../log/pins.ts';
import type { Context } from './context.ts';
import { scalesToZero } from './scale-to-zero.ts';
import { cannotSleep } from './status.ts';

const MINUTE_MS = 60_000;
const DAY_MINUTES = 24 * 60;

/**
 * The desired state of a kernel's processes and data. `all`: every replica has a process. `front`:
 * only the replica that clients talk to has one.
 */
export type Wanted = 'all' | 'front' | 'no-process' | 'archived' | 'deleted' | 'unchanged';

/** The kernel's desired state. Decides standby shutdown, hibernation, archiving and expiry. */
export function wanted({ kernel, view, dateMs }: Context): Wanted {
  const { limits } = view;
  const isOver = (minutes: number, since: number): boolean =>
    minutes > 0 && dateMs - since > minutes * MINUTE_MS;
  const retainedMs = limits.keepDeletedDays * DAY_MINUTES * MINUTE_MS;
  if (kernel.isKept && dateMs - kernel.meta.removedAt! >= retainedMs) return 'deleted';
  if (cannotSleep(kernel)) return 'unchanged';
  if (kernel.isKept) return kernel.isAsleep ? 'archived' : 'no-process';
  if (kernel.isNeeded) return 'all';
  if (kernel.isAsleep && limits.forgetAfterDays > 0 && scalesToZero(view.core)) return 'archived';
  const { lastActivityMs, lastOpenMs } = kernel.activity;
  const seenMs = Math.max(lastActivityMs, lastOpenMs);
  if (kernel.isAsleep && isOver(limits.forgetAfterDays * DAY_MINUTES, seenMs)) return 'archived';
  const isIdle = isOver(limits.hibernateAfterMin, lastActivityMs);
  // Count idle time from this gateway's start at the earliest. After a gateway restart, the time of
  // the last cell is known, but not that of the last widget use.
  const usedMs = Math.max(lastActivityMs, view.startedMs);
  const isUnused =
    kernel.holds === ''
      ? isIdle
      : isOver(limits.hibernatePinnedAfterMin, usedMs) ||
        (isIdle &&
          holdsOnlyGraphs(kernel.report) &&
          isOver(limits.hibernateGraphAfterMin, lastActivityMs));
  if (isUnused || kernel.life.sleep !== 'when-idle') return 'no-process';
  if (kernel.front() === undefined) return 'unchanged';
  return isOver(limits.standbyWarmMin, lastActivityMs) ? 'front' : 'all';
}
