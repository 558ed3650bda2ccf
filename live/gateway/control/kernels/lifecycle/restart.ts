import type { ShutdownStateRef } from '../../../../protocol/log/entries.ts';
import { type LifecycleContext, notifyScheduler } from './context.ts';
import { isListedAsArchived } from './hibernation-checks.ts';

/**
 * Restarts the kernel by proposing a RESET entry. The entry cannot be withdrawn, so the restart
 * stays pending until the kernel's Raft group has a majority.
 */
export function beginKernelRestart(
  context: LifecycleContext,
  keeps: ShutdownStateRef | undefined,
): void {
  const { kernel, effects } = context;
  if (keeps) kernel.life.report = { ...kernel.report, hasNamedStates: true };
  effects.push({ kind: 'tell-state', state: 'restarting' });
  // A kernel without a Raft log restarts without a RESET entry. If a kernel with a process per cell
  // is being restored, propose the entry anyway: the new log will commit it.
  if (
    kernel.isPerCell
      ? !kernel.isRestoreInProgress && kernel.reachable(context.view.isUp).length === 0
      : kernel.restoring
  ) {
    effects.push({ kind: 'withdraw-cells' });
    restartWithoutLog(context);
    return;
  }
  // The RESET may go to a new log, which would get the waiting cells only after it.
  if (kernel.life.awaited !== undefined) effects.push({ kind: 'withdraw-cells' });
  const epoch = kernel.cellQueue.newEpoch();
  kernel.life.restart = {
    keepsVariables: keeps !== undefined,
    epoch,
    isApplied: false,
    until: Number.POSITIVE_INFINITY,
  };
  const outcome = { kind: 'reset-committed', epoch } as const;
  const entry = { v: 1, type: 'reset', epoch, ...(keeps && { keeps }) } as const;
  effects.push({ kind: 'propose', entry, outcome });
}

/** Restarts a kernel that has no log: its next log begins without variables. */
export function restartWithoutLog(context: LifecycleContext): void {
  const { kernel } = context;
  kernel.life.beginsEmpty = kernel.life.created;
  kernel.cellQueue.continueFrom({ count: 0 });
  const history = !kernel.report.hasNamedStates && { historyBytes: 0, unnamedBytes: 0 };
  kernel.life.report = { ...kernel.report, ...history, stateBytes: 0 };
  kernel.life.lastFailure = '';
  kernel.notices.restarted();
  finishRestart(context);
  if (isListedAsArchived(kernel)) context.effects.push({ kind: 'update-list' });
}

/** Marks the kernel's restart as finished, and tells clients the kernel's state. */
export function finishRestart(context: LifecycleContext): void {
  const { kernel, view, effects } = context;
  kernel.life.restart = undefined;
  if (view.core.sharesGpus)
    notifyScheduler(context, { kind: 'session-reset', session: kernel.session });
  effects.push({ kind: 'tell-state' });
}
