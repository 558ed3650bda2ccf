import type { SchedulerState } from '../../../../../core/state/state.ts';
import { isPinned, wouldMoveLoseState } from '../../../../protocol/log/reasons-to-keep-process.ts';
import type { SavedStateReport } from '../../../../protocol/wire/messages.ts';
import type { UntimedEvent } from '../../scheduler-loop.ts';
import type { LiveKernel } from '../kernel.ts';
import type { ReplicaRecord } from '../lifecycle-state.ts';
import { type LifecycleContext, notifyScheduler, requestFromHost } from './context.ts';
import type { LifecycleEventOf } from './events.ts';
import { hasVariablesOnlyInProcess } from './hibernation-checks.ts';

/** Verification: the process with the original variables stays until another has loaded them. */

/**
 * Stores an agent's report on the kernel's variables. Tells the scheduler if the report changes
 * whether the kernel must keep its current process.
 */
export function handleStateReport(context: LifecycleContext, report: SavedStateReport): void {
  const { kernel } = context;
  const before = JSON.stringify(keepProcessEventOf(kernel));
  kernel.life.report = report;
  if (JSON.stringify(keepProcessEventOf(kernel)) !== before)
    notifyScheduler(context, keepProcessEventOf(kernel));
}

/**
 * The event that tells the scheduler whether the kernel should keep its current process, because
 * some of its state is not saved or not known to load.
 */
export function keepProcessEventOf(kernel: LiveKernel): UntimedEvent {
  const { session } = kernel;
  const { verification, hasUntested, hasIdleLeftovers } = kernel.report;
  const isLossy = wouldLoseInMove(kernel);
  const pinned = isLossy || isPinned(kernel.report);
  const wish = isLossy ? 'tied' : hasUntested || hasIdleLeftovers ? 'preferred' : undefined;
  const stays = verification === 'failed' ? 'required' : wish;
  return { kind: 'session-pinned', session, pinned, ...(stays && { stays }) };
}

function wouldLoseInMove(kernel: LiveKernel): boolean {
  return (
    hasVariablesOnlyInProcess(kernel) || (!kernel.isPerCell && wouldMoveLoseState(kernel.report))
  );
}

/**
 * Whether the process that ran the latest cell is healthy, and has something that no other would.
 * Asks the kernel's last report, which the scheduler may not have yet.
 */
export function mustKeepProcess(
  kernel: LiveKernel,
  { containers, hosts }: SchedulerState,
): boolean {
  const executor = kernel.members.get(kernel.executor);
  if (kernel.isUnverified) return true;
  const host = hosts[containers.get(executor?.container ?? -1)?.host ?? -1];
  return executor?.ready === true && host?.isLeaving !== true && wouldLoseInMove(kernel);
}

/**
 * Asks the executor to verify now that its saved variables can be loaded. `joining` is the target
 * replica of a migration that waits for the answer.
 */
export function requestVerification(
  context: LifecycleContext,
  { host, member }: ReplicaRecord,
  joining?: ReplicaRecord,
): void {
  const request = { t: 'flush-replica' as const, kernel: context.kernel.id, member };
  requestFromHost(
    context,
    host,
    request,
    { kind: 'verified', member, joining },
    context.view.limits.restoreMs,
  );
}

/** Handles the result of the check that a kernel's saved variables can be loaded. */
export function handleVerificationResult(
  context: LifecycleContext,
  { member, joining, answer }: LifecycleEventOf<'verified'>,
): void {
  const { kernel, view, now } = context;
  if (answer !== undefined && member === kernel.executor) handleStateReport(context, answer);
  if (joining === undefined) {
    kernel.life.sleepAgainAt = kernel.isUnverified ? now + view.limits.sleepAgainMs : 0;
    // An unverified kernel cannot hibernate, so another one must be chosen to free memory.
    if (kernel.isUnverified) kernel.life.relief = undefined;
  } else if (joining.catchUp !== undefined) joining.catchUp.verification = 'answered';
}
