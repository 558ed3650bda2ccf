import type { LiveKernel } from '../kernel.ts';
import type { LifecycleView } from './context.ts';
import { type NewLoss, ONLY_PYTHON_LOSS } from './untold-losses.ts';

/** Whether ending the kernel's processes could lose state, because no complete log has it. */
export function cannotHibernate(kernel: LiveKernel): boolean {
  const { isPerCell, meta, restoring } = kernel;
  const { minority, everReady, created } = kernel.life;
  // Only Python kernels have a copy of their variables in the Raft log.
  if (isPerCell || meta.language !== 'python' || !everReady || !created) return true;
  return restoring || minority !== undefined;
}

/** Whether the kernel's process has the only copy of its variables, since it is not Python. */
export function hasVariablesOnlyInProcess({ meta, isPerCell }: LiveKernel): boolean {
  return meta.language !== 'python' && !isPerCell;
}

/** What a non-Python kernel loses by moving to another host, if it has variables. */
export function lossOfMove(kernel: LiveKernel): NewLoss | undefined {
  const { executed, count } = kernel.cellQueue;
  const hasVariables = hasVariablesOnlyInProcess(kernel) && executed > 0 && count > 0;
  return hasVariables ? ONLY_PYTHON_LOSS : undefined;
}

/** Why the kernel cannot hibernate now, as text for the user; '' if it can. */
export function whyNotHibernate(kernel: LiveKernel): string {
  if (kernel.isHibernatedOrArchived)
    return kernel.isFallingAsleep ? 'It is hibernating already.' : 'It sleeps already.';
  if (kernel.isNeeded) return 'A cell runs or waits.';
  if (kernel.isPerCell) return 'It has a process only while a cell runs.';
  if (kernel.meta.language !== 'python') return 'Only Python variables can be restored.';
  return cannotHibernate(kernel) ? 'It is still starting, or coming back.' : '';
}

/** Whether the kernel may have variables, and has a notebook that may be opened again. */
export function isWorthRetaining({
  meta,
  cellQueue: line,
  isPerCell,
  life,
  report,
}: LiveKernel): boolean {
  // A minority of the replicas may not know of the cells that have run.
  const mayHaveState =
    line.count > 0 || report.hasNamedStates === true || life.minority !== undefined;
  return mayHaveState && meta.language === 'python' && !isPerCell && meta.file !== undefined;
}

/** Whether the kernel is on the list of archived kernels. It stays there until it is restored. */
export function isListedAsArchived({ life: { log } }: LiveKernel): boolean {
  return log.kind === 'archived' || (log.kind === 'restoring' && log.wasArchived);
}

/** Whether a host that is up has the log, and has not given up on starting its process. */
export function hasLogOnLiveHost(kernel: LiveKernel, { isUp }: LifecycleView): boolean {
  // A failed start, as from a missing image, is no reason to restore the store's older copy.
  return kernel
    .reachable(isUp)
    .some(({ position }) => position?.process !== 'dead' || position.startFailure !== undefined);
}

/**
 * For a kernel that has a process only while a cell runs: whether that process is being started in
 * a container, or is about to be.
 */
export function isCellProcessStarting({ life, isRestoreInProgress: moving }: LiveKernel): boolean {
  return moving || life.isWaking || life.starts.length > 0;
}
