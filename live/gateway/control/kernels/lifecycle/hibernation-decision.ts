import type { HibernationReason } from '../../../../protocol/api/admin-types.ts';
import {
  maxPinKeepLevel,
  unsavedStateText,
} from '../../../../protocol/log/reasons-to-keep-process.ts';
import type { LifecycleContext, LifecycleView } from './context.ts';
import { hasMajorityWithout, strandedReplica } from './stranded-replica.ts';

/** Whether a kernel's last process should end, and why. */

export const MINUTE_MS = 60_000;
export const MINUTES_PER_DAY = 24 * 60;
/** A level below that of every kernel: the standbys' processes end, and the kernel stays awake. */
export const STANDBYS_ONLY_KEEP_LEVEL = -1;

export interface HibernationCause extends HibernationReason {
  /** The kernel stays awake if its last check finds a pin with a higher `keepLevel`. Default: 0. */
  readonly keepLevel?: number;
  /** The process ends whatever is lost with it. */
  readonly isForced?: boolean;
}

/** Whether a host ends processes for memory, instead of after `hibernateAfterMin`. */
export function hibernatesOnMemoryPressure(
  { limits, core, numberOf }: LifecycleView,
  host: string,
): boolean {
  // Idle processes would keep a rented machine from being given back.
  const isFixed = core.config.fixed || core.hosts[numberOf(host)]?.isOwn === true;
  return limits.keepAwakeDays !== 0 && isFixed;
}

/** The idle time after which a kernel that would lose nothing hibernates; 0 or less for never. */
function idleMinutes({ kernel, view }: LifecycleContext): number {
  const { keepAwakeDays, hibernateAfterMin } = view.limits;
  const isFixed = hibernatesOnMemoryPressure(view, kernel.servingReplica()?.host ?? '');
  return isFixed ? keepAwakeDays * MINUTES_PER_DAY : hibernateAfterMin;
}

export function haveMinutesPassed(
  { dateMs }: LifecycleContext,
  minutes: number,
  since: number,
): boolean {
  return minutes > 0 && dateMs - since > minutes * MINUTE_MS;
}

/** Whether only a pin keeps the kernel from hibernating after its idle time. */
export function isAwakeOnlyByPin(context: LifecycleContext): boolean {
  const { kernel } = context;
  const isIdle = haveMinutesPassed(context, idleMinutes(context), kernel.activity.lastActivityMs);
  return isIdle && kernel.servingReplica() !== undefined && kernel.unsavedStateText !== '';
}

/** Why the kernel should hibernate now; undefined if it should not. */
export function hibernationCause(context: LifecycleContext): HibernationCause | undefined {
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
  if (
    kernel.unsavedStateText !== '' &&
    haveMinutesPassed(context, limits.hibernatePinnedAfterMin, usedMs)
  )
    return { ...idleFor(limits.hibernatePinnedAfterMin), isForced: true };
  if (unsavedStateText(kernel.currentReport) !== '') return undefined;

  const ownLevel = maxPinKeepLevel(kernel.currentReport);
  if (relief !== undefined && ownLevel <= relief.keepLevel) {
    const { host, keepLevel } = relief;
    return { cause: 'memory', reason: `${host} was short of memory`, keepLevel };
  }
  if (ownLevel > 0) return undefined;
  const stranded = strandedReplica(context);
  if (stranded?.member === kernel.executor && hasMajorityWithout(context, stranded))
    return { cause: 'idle', reason: `the rented machine ${stranded.host} was being given back` };
  const minutes = idleMinutes(context);
  return haveMinutesPassed(context, minutes, lastActivityMs) ? idleFor(minutes) : undefined;
}

function idleFor(minutes: number): HibernationCause {
  const [size, unit] =
    minutes >= MINUTES_PER_DAY
      ? [MINUTES_PER_DAY, 'day']
      : minutes >= 60
        ? [60, 'hour']
        : [1, 'minute'];
  const count = Number((minutes / size).toPrecision(3));
  return { cause: 'idle', reason: `it was idle for ${count} ${unit}${count === 1 ? '' : 's'}` };
}
