import type { SleepReason } from '../../../api/admin-types.ts';
import { allHeldBy } from '../../../log/losses.ts';
import { caveatsOf, keepLevelOf } from '../../../log/pins.ts';
import type { Context, View } from './context.ts';
import { hasMajorityWithout, strandedReplica } from './stranded.ts';

/** Whether a kernel's last process should end, and why. */

export const MINUTE_MS = 60_000;
export const DAY_MINUTES = 24 * 60;
/** A level below that of every kernel: the standbys' processes end, and the kernel stays awake. */
export const STANDBYS_ONLY = -1;

export interface SleepCause extends SleepReason {
  /** The kernel stays awake if its last check finds a pin with a higher `keepLevel`. */
  readonly keepLevel?: number;
}

/** Whether the site ends processes for memory, instead of after `hibernateAfterMin`. */
export function siteFollowsMemory({ limits, core }: Pick<View, 'limits' | 'core'>): boolean {
  // Idle processes would keep a site from releasing its hosts.
  return limits.keepAwakeDays > 0 && core.config.fixed;
}

/** A process whose host cannot measure it is never chosen for memory, so its timer stays. */
function followsMemory({ kernel, view }: Context): boolean {
  return siteFollowsMemory(view) && kernel.front()?.position?.memoryMb !== undefined;
}

export function isOver({ dateMs }: Context, minutes: number, since: number): boolean {
  return minutes > 0 && dateMs - since > minutes * MINUTE_MS;
}

/** Whether only a pin keeps the kernel from hibernating after `hibernateAfterMin`. */
export function outstaysTimer(context: Context): boolean {
  const { kernel, view } = context;
  const isIdle = isOver(context, view.limits.hibernateAfterMin, kernel.activity.lastActivityMs);
  return isIdle && kernel.front() !== undefined && !followsMemory(context) && kernel.holds !== '';
}

/** Why the kernel should hibernate now; undefined if it should not. */
export function sleepCause(context: Context): SleepCause | undefined {
  const { kernel, view } = context;
  const { limits } = view;
  const { sleep, relief } = kernel.life;
  const { lastActivityMs } = kernel.activity;
  if (kernel.isRetained) return { cause: 'closed', reason: 'its notebook was shut down' };
  if (sleep !== 'when-idle') return { cause: 'asked', reason: 'it was asked to' };
  // Count idle time from this gateway's start at the earliest. After a gateway restart, the time of
  // the last cell is known, but not that of the last widget use.
  const usedMs = Math.max(lastActivityMs, view.startedMs);
  const hasPins = kernel.holds !== '' || caveatsOf(kernel.report).length > 0;
  if (hasPins && isOver(context, limits.hibernatePinnedAfterMin, usedMs))
    return idleFor(limits.hibernatePinnedAfterMin);
  if (kernel.holds !== '') return undefined;

  const ownLevel = keepLevelOf(kernel.report);
  if (relief !== undefined && ownLevel <= relief.keepLevel) {
    const { host, keepLevel } = relief;
    return { cause: 'memory', reason: `${host} was short of memory`, keepLevel };
  }
  const stranded = ownLevel === 0 ? strandedReplica(context) : undefined;
  if (stranded?.member === kernel.executor && hasMajorityWithout(context, stranded)) {
    const reason = `the rented machine ${stranded.host} was being given back`;
    return { cause: 'idle', reason, keepLevel: 0 };
  }
  if (followsMemory(context)) {
    const minutes = limits.keepAwakeDays * DAY_MINUTES;
    const isDue = ownLevel === 0 && isOver(context, minutes, lastActivityMs);
    return isDue ? { ...idleFor(minutes), keepLevel: 0 } : undefined;
  }
  if (!isOver(context, limits.hibernateAfterMin, lastActivityMs)) return undefined;
  return allHeldBy(kernel.report) === '' ? idleFor(limits.hibernateAfterMin) : undefined;
}

function idleFor(minutes: number): SleepCause {
  const [size, unit] =
    minutes >= DAY_MINUTES ? [DAY_MINUTES, 'day'] : minutes >= 60 ? [60, 'hour'] : [1, 'minute'];
  const count = Number((minutes / size).toPrecision(3));
  return { cause: 'idle', reason: `it was idle for ${count} ${unit}${count === 1 ? '' : 's'}` };
}
