import type { CellRun, Lab, NotebookPanel } from '../jupyterlab.ts';

const START_MS = 120_000;
const NO_KERNEL = 'it has no kernel. Kernel → Change Kernel starts one.';

type Session = NotebookPanel['sessionContext'];

/** JupyterLab skips a cell that is run before its notebook has a kernel. This executor waits. */
export function waitingExecutor(lab: Lab): { runCell(run: CellRun): Promise<boolean> } {
  const waits = new WeakMap<Session, Promise<void>>();
  const wait = async (session: Session): Promise<void> => {
    await started(session);
    waits.delete(session);
    if (!session.session?.kernel && !session.isDisposed)
      lab.Notification.warning(`No cell of ${session.name} was run: ${NO_KERNEL}`, {
        autoClose: false,
      });
  };
  return {
    async runCell(run) {
      const { cell, sessionContext: session } = run;
      if (cell.model.type !== 'code' || session?.kernelDisplayStatus !== 'initializing')
        return lab.runCell(run);
      // Cells share one promise, so that they go on in the order in which they were run.
      if (!waits.has(session)) waits.set(session, wait(session));
      cell.model.executionState = 'running';
      await waits.get(session);
      if (cell.isDisposed) return false;
      cell.model.executionState = 'idle';
      return Boolean(session.session?.kernel) && lab.runCell(run);
    },
  };
}

/** Also resolves if the start fails, takes too long, or needs the user's choice of a kernel. */
function started(session: Session): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      session.statusChanged.disconnect(check);
      resolve();
    };
    const check = (): void => {
      if (session.kernelDisplayStatus !== 'initializing') end();
    };
    const timer = setTimeout(end, START_MS);
    session.statusChanged.connect(check);
    // JupyterLab must call `initialize` first. It has done so once the language is set.
    if (session.kernelPreference.language !== undefined)
      session.initialize().then(() => session.hasNoKernel && end(), end);
  });
}
