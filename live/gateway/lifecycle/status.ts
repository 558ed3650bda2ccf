import type { Kernel } from './life.ts';

/** Whether ending the kernel's processes could lose state, because no complete log has it. */
export function cannotSleep(kernel: Kernel): boolean {
  const { visits, meta, restoring, minority, everReady, created } = kernel;
  // Only the variables of Python kernels are in the log too.
  if (visits || meta.language !== 'python' || !everReady || !created) return true;
  return restoring || minority !== undefined;
}

/** Why the kernel cannot be sent to sleep now, for people; '' when it can. */
export function whyAwake(kernel: Kernel): string {
  if (kernel.isAsleep) return 'It sleeps already.';
  if (kernel.isNeeded) return 'A cell runs or waits.';
  if (kernel.visits) return 'It has a process only while a cell runs.';
  if (kernel.meta.language !== 'python') return 'Only variables of Python can be brought back.';
  return cannotSleep(kernel) ? 'It is still starting, or coming back.' : '';
}

/** Whether the kernel may have variables, and has a notebook that may be opened again. */
export function isWorthKeeping({ meta, count, visits, minority }: Kernel): boolean {
  // A minority of the replicas may not know of the cells that have run.
  const mayHaveState = count > 0 || minority !== undefined;
  return mayHaveState && meta.language === 'python' && !visits && meta.file !== undefined;
}

/** An archived kernel stays on the list of such kernels until a host has its log again. */
export function isListed({ life: { log } }: Pick<Kernel, 'life'>): boolean {
  return log.is === 'archived' || (log.is === 'restoring' && log.before === 'archived');
}
