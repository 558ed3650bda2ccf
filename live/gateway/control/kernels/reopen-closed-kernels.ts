import { isFromGuestClient } from '../../../protocol/jupyter/guest-client-metadata.ts';
import type { KernelMeta, ShutdownStateRef } from '../../../protocol/log/entries.ts';
import type { NotebookIdentity } from '../../../protocol/notebook/notebook-identity.ts';
import type { LiveKernel } from './kernel.ts';
import type { KernelTable } from './kernel-table.ts';
import { cannotHibernate } from './lifecycle/hibernation-checks.ts';
import { isSameNotebook } from './notebook-locator.ts';

/**
 * The kernel that a notebook had last and that nobody uses now. A Jupyter server that ends shuts
 * its kernels down, and a killed one leaves them behind.
 */
export function kernelToReopen(
  table: KernelTable,
  wanted: KernelMeta,
  notebook: NotebookIdentity,
): LiveKernel | undefined {
  const isBusy = ({ cells }: LiveKernel): number => Number(cells.size > 0);
  // Kernels of several notebooks can fit by name alone, as after a switch of git branches.
  const isProven = ({ meta }: LiveKernel): number =>
    Number(
      meta.file === notebook.file || (notebook.cellIds ?? []).includes(meta.firstCellId ?? ''),
    );
  return [...table]
    .filter((each) => isFree(each, wanted, notebook) && isSameNotebook(each.meta, wanted, notebook))
    .sort(
      (a, b) =>
        isProven(b) - isProven(a) ||
        isBusy(b) - isBusy(a) ||
        b.activity.lastActivityMs - a.activity.lastActivityMs,
    )[0];
}

/** The kernel that a guest shares with the notebook's clients, whatever its kernelspec and GPUs. */
export function kernelToJoin(
  table: KernelTable,
  wanted: KernelMeta,
  notebook: NotebookIdentity,
): LiveKernel | undefined {
  const isConnected = ({ clients: audience }: LiveKernel): boolean => audience.links.size > 0;
  const fits = (kernel: LiveKernel): boolean => {
    const { spec, need, file } = kernel.meta;
    // A guest's notebook often stays blank, so only file ids show that it replaced another.
    const mayBeNew = kernel.isRetained || (!isConnected(kernel) && !!file && !!notebook.file);
    const seen = { ...notebook, isBlank: notebook.isBlank && mayBeNew };
    return (
      !kernel.isDeletedOrHandedOver && isSameNotebook(kernel.meta, { ...wanted, spec, need }, seen)
    );
  };
  const isProven = ({ meta }: LiveKernel): boolean => meta.file === notebook.file;
  return [...table]
    .filter(fits)
    .sort(
      (a, b) =>
        Number(isConnected(b)) - Number(isConnected(a)) ||
        Number(isProven(b)) - Number(isProven(a)) ||
        Number(a.isRetained) - Number(b.isRetained) ||
        b.activity.lastActivityMs - a.activity.lastActivityMs,
    )[0];
}

/**
 * Whether a notebook may reopen the kernel. Not if a client uses the kernel, or can find it by the
 * path of its Jupyter session. That path is outdated if the notebook's file was moved, as by `mv`.
 */
function isFree(kernel: LiveKernel, wanted: KernelMeta, { file }: NotebookIdentity): boolean {
  const { isDeletedOrHandedOver: isOver, isRetained, meta, lostQuorum } = kernel;
  if (isOver || lostQuorum) return false;
  if (isRetained || (kernel.isDetached && meta.jupyterSession === '')) return true;
  const isMoved = file !== '' && file === meta.file && wanted.path !== meta.path;
  // JupyterLab abandons a session when a change of the kernel fails, and then asks for a new one.
  const isAbandoned =
    wanted.path === meta.path && !['', meta.jupyterSession].includes(wanted.jupyterSession);
  return hasNoClients(kernel) && (meta.jupyterSession === '' || isMoved || isAbandoned);
}

/** Whether the kernel has started, and no client is connected to it or about to connect. */
export function hasNoClients({
  life,
  cellQueue: line,
  clients: audience,
  activity,
}: LiveKernel): boolean {
  // A kernel that has run cells counts as started, even while its process restarts after a reboot.
  const hasStarted = life.everReady || line.count > 0;
  return hasStarted && audience.links.size === 0 && activity.claimedUntil <= performance.now();
}

/** Whether the kernel's notebook starts empty when it is reopened. */
export function needsFreshStart({ isRetained, meta }: LiveKernel): boolean {
  return isRetained && meta.wasAbandoned !== true;
}

/** Whether a host is still saving the variables of a kernel that was shut down. */
export function isSavingAfterShutdown(
  kernel: LiveKernel,
  isHeard: (host: string) => boolean,
): boolean {
  if (!needsFreshStart(kernel) || cannotHibernate(kernel)) return false;
  // A standby that is being replaced has nothing to save, and a shutdown does not stop its process.
  // Its replacement may wait for hosts that are away.
  return kernel
    .reachable(isHeard)
    .filter(({ leaving, member }) => !leaving || member === kernel.executor)
    .some(({ ready, rest }) => rest.endingSince !== undefined || (ready && !rest.isCold));
}

/** The state that is to keep the variables over a restart, or the last one if there are none. */
export function nextShutdownState(
  { meta, cellQueue: line, life }: LiveKernel,
  until: number,
): ShutdownStateRef | undefined {
  // A minority of the replicas may not know of the cells that have run.
  if (line.count === 0 && life.minority === undefined) return meta.shutdownState;
  return { number: (meta.shutdownState?.number ?? 0) + 1, until };
}

/** The state with the variables from before the last shutdown, unless it is known to be gone. */
export function shutdownStateOf({ meta, report }: LiveKernel): ShutdownStateRef | undefined {
  const state = meta.shutdownState;
  return report.hasNamedStates && state && state.until > Date.now() ? state : undefined;
}

/** Leaves the notice for the first cell after a notebook has claimed a kernel that goes on. */
export function queueReopenedNotice(kernel: LiveKernel, file: string, path: string): void {
  const { notices, meta, restarting, cellQueue: line } = kernel;
  if (notices.has('forked') && !restarting) return;
  // Keep the pending notices if the notebook was moved or replaced while its kernel went on. They
  // may report a loss.
  const isUntouched = file === meta.file && path === meta.path;
  if (kernel.isRetained || (meta.jupyterSession === '' && isUntouched)) notices.take();
  const isByName = file === '' || file !== meta.file;
  // A kernel that `nbos exec` is working in was never away from its notebook.
  const last = [...line.decided.values(), ...line.cells.values()].at(-1);
  const isShared = !kernel.isRetained && !isByName && last && isFromGuestClient(last.submit);
  if (!restarting && line.count > 0 && !isShared) notices.add({ kind: 'reopened', isByName });
}

/**
 * The same notebook's earlier kernels that are shut down but still have their variables. Callers
 * delete them, so that the notebook cannot get old variables back after a restart.
 */
export function earlierKernelsOfNotebook(table: KernelTable, { meta }: LiveKernel): LiveKernel[] {
  if (meta.file === undefined) return [];
  const notebook = { file: meta.file, isBlank: false };
  return [...table].filter((each) => each.isRetained && isSameNotebook(each.meta, meta, notebook));
}

/**
 * The user's oldest shut-down but retained kernels that must be deleted so that a new kernel fits
 * into the quota of `most` kernels. A quota of 0 means no limit.
 */
export function retainedKernelsOverQuota(
  table: KernelTable,
  user: string,
  max: number,
): LiveKernel[] {
  const own = [...table].filter(({ meta }) => meta.userId === user);
  const retained = own.filter(({ isRetained }) => isRetained);
  retained.sort((a, b) => a.meta.removedAt! - b.meta.removedAt!);
  return max === 0 ? [] : retained.slice(0, Math.max(0, own.length + 1 - max));
}
