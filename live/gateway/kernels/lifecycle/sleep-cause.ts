import type { SleepReason } from '../../../api/admin-types.ts';
import { heldBy, keepLevelOf } from '../../../log/pins.ts';
import type { Context, View } from './context.ts';
import { hasMajorityWithout, strandedReplica } from './stranded.ts';

/** Whether a kernel's last process should end, and why. */

export const MINUTE_MS = 60_000;
export const DAY_MINUTES = 24 * 60;
/** A level below that of every kernel: the standbys' processes end, and the kernel stays awake. */
export const STANDBYS_ONLY = -1;

export interface SleepCause extends SleepReason {
  /** The kernel stays awake if its last check finds a pin with a higher `keepLevel`. Default: 0. */
  readonly keepLevel?: number;
  /** The process ends whatever is lost with it. */
  readonly isForced?: boolean;
}

/** Whether a host ends processes for memory, instead of after `hibernateAfterMin`. */
export function followsMemory({ limits, core, numberOf }: View, host: string): boolean {
  // Idle processes would keep a rented machine from being given back.
  const isFixed = core.config.fixed || core.hosts[numberOf(host)]?.isOwn === true;
  return limits.keepAwakeDays !== 0 && isFixed;
}

/** The idle time after which a kernel that would lose nothing hibernates; 0 or less for never. */
function idleMinutes({ kernel, view }: Context): number {
  const { keepAwakeDays, hibernateAfterMin } = view.limits;
  const isFixed = followsMemory(view, kernel.front()?.host ?? '');
  return isFixed ? keepAwakeDays * DAY_MINUTES : hibernateAfterMin;
}

export function isOver({ dateMs }: Context, minutes: number, since: number): boolean {
  return minutes > 0 && dateMs - since > minutes * MINUTE_MS;
}

/** Whether only a pin keeps the kernel from hibernating after its idle time. */
export function outstaysTimer(context: Context): boolean {
  const { kernel } = context;
  const isIdle = isOver(context, idleMinutes(context), kernel.activity.lastActivityMs);
  return isIdle && kernel.front() !== undefined && kernel.holds !== '';
}

/** Why the kernel should hibernate now; undefined if it should not. */
export function sleepCause(context: Context): SleepCause | undefined {
  const { kernel, view } = context;
  const { limits } = view;
  const { sleep, relief } = kernel.life;
  const { lastActivityMs } = kernel.activity;
  if (kernel.isRetained)
    return { cause: 'closed', reason: 'its notebook was shut down', isForced: true };
  if (sleep !== 'when-idle')
    return { cause: 'asked', reason: 'it was asked to', isForced: sleep === 'forced' };
  // Count idle time from this gateway's start at the earliest. After a gateway restart, the time of
  // the last cell is known, but not that of the last widget use.
  const usedMs = Math.max(lastActivityMs, view.startedMs);
  if (kernel.holds !== '' && isOver(context, limits.hibernatePinnedAfterMin, usedMs))
    return { ...idleFor(limits.hibernatePinnedAfterMin), isForced: true };
  if (heldBy(kernel.currentReport) !== '') return undefined;

  const ownLevel = keepLevelOf(kernel.currentReport);
  if (relief !== undefined && ownLevel <= relief.keepLevel) {
    const { host, keepLevel } = relief;
    return { cause: 'memory', reason: `${host} was short of memory`, keepLevel };
  }
  if (ownLevel > 0) return undefined;
  const stranded = strandedReplica(context);
  if (stranded?.member === kernel.executor && hasMajorityWithout(context, stranded))
    return { cause: 'idle', reason: `the rented machine ${stranded.host} was being given back` };
  const minutes = idleMinutes(context);
  return isOver(context, minutes, lastActivityMs) ? idleFor(minutes) : undefined;
}

function idleFor(minutes: number): SleepCause {
  const [size, unit] =
    minutes >= DAY_MINUTES ? [DAY_MINUTES, 'day'] : minutes >= 60 ? [60, 'hour'] : [1, 'minute'];
  const count = Number((minutes / size).toPrecision(3));
  return { cause: 'idle', reason: `it was idle for ${count} ${unit}${count === 1 ? '' : 's'}` };
}
