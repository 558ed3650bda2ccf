import { allHeldBy } from '../../../log/losses.ts';
import { caveatsOf, pinReason } from '../../../log/pins.ts';
import type { LiveKernel } from '../kernel.ts';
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

/**
 * The unsaved state that delays hibernation and makes `nbos sleep` ask for `--force`, or ''.
 * Autograd graphs count only on a site that keeps them longer than an idle process, or for more
 * than a minute if idle processes never end.
 */
export function sleepObstacles({ report }: LiveKernel, limits: Context['view']['limits']): string {
  const { hibernateAfterMin, hibernateGraphAfterMin: graphMin } = limits;
  const keepsGraphs = graphMin === 0 || graphMin > (hibernateAfterMin || 1);
  return allHeldBy(report) || (keepsGraphs ? pinReason(report, 'graph') : '');
}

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
  const areGraphsOver = isOver(limits.hibernateGraphAfterMin, lastActivityMs);
  const hasPins = kernel.holds !== '' || caveatsOf(kernel.report).length > 0;
  const isUnused =
    (isIdle && sleepObstacles(kernel, limits) === '') ||
    (isIdle && areGraphsOver && kernel.holds === '') ||
    (isOver(limits.hibernatePinnedAfterMin, usedMs) && hasPins);
  if (isUnused || kernel.life.sleep !== 'when-idle') return 'no-process';
  if (kernel.front() === undefined) return 'unchanged';
  return isOver(limits.standbyWarmMin, lastActivityMs) ? 'front' : 'all';
}
