import type { LifecycleContext } from './context.ts';
import { cannotHibernate } from './hibernation-checks.ts';
import {
  haveMinutesPassed,
  hibernationCause,
  MINUTE_MS,
  MINUTES_PER_DAY,
} from './hibernation-decision.ts';
import { scalesToZero } from './scale-to-zero.ts';
import { hasMajorityWithout, strandedReplica } from './stranded-replica.ts';

/**
 * The desired state of a kernel's processes and data. `all`: every replica has a process. `front`:
 * only the replica that clients talk to has one.
 */
export type DesiredKernelState =
  'all' | 'front' | 'no-process' | 'archived' | 'deleted' | 'unchanged';

/** Whether a rented machine can be released only after the kernel has moved to the store. */
function keepsMachineRented(context: LifecycleContext): boolean {
  if (scalesToZero(context.view.core)) return true;
  const stranded = strandedReplica(context);
  return stranded !== undefined && !hasMajorityWithout(context, stranded);
}

/** The kernel's desired state. Decides standby shutdown, hibernation, archiving and expiry. */
export function desiredKernelState(context: LifecycleContext): DesiredKernelState {
  const { kernel, view, dateMs } = context;
  const { limits } = view;
  const retainedMs = limits.keepDeletedDays * MINUTES_PER_DAY * MINUTE_MS;
  if (kernel.isRetained && dateMs - kernel.meta.removedAt! >= retainedMs) return 'deleted';
  if (cannotHibernate(kernel)) return 'unchanged';
  if (kernel.isRetained) return kernel.isHibernatedOrArchived ? 'archived' : 'no-process';
  if (kernel.isNeeded) return 'all';
  if (kernel.isHibernatedOrArchived && limits.forgetAfterDays > 0 && keepsMachineRented(context))
    return 'archived';
  const { lastActivityMs, lastOpenMs } = kernel.activity;
  const seenMs = Math.max(lastActivityMs, lastOpenMs);
  const isDueForArchive = haveMinutesPassed(
    context,
    limits.forgetAfterDays * MINUTES_PER_DAY,
    seenMs,
  );
  if (kernel.isHibernatedOrArchived && isDueForArchive) return 'archived';
  if (hibernationCause(context) !== undefined) return 'no-process';
  if (kernel.servingReplica() === undefined) return 'unchanged';
  const hasRelief = kernel.life.relief !== undefined;
  return hasRelief || haveMinutesPassed(context, limits.standbyWarmMin, lastActivityMs)
    ? 'front'
    : 'all';
}
