import type {
  Application,
  CellExecutorOptions,
  LabModules,
  NotebookPanel,
} from '../jupyterlab-types.ts';

const START_MS = 120_000;
const NO_KERNEL = 'it has no kernel. Kernel → Change Kernel starts one.';
const INTERRUPTS = ['notebook:interrupt-kernel', 'kernelmenu:interrupt'];

type Session = NotebookPanel['sessionContext'];

/** JupyterLab skips a cell that is run before its notebook has a kernel. This executor waits. */
export function createKernelAwaitingExecutor(
  lab: LabModules,
  app: Application,
): { runCell(run: CellExecutorOptions): Promise<boolean> } {
  const waits = new WeakMap<Session, Promise<boolean>>();
  const interrupts = new WeakMap<Session, () => void>();
  app.commands.commandExecuted.connect((_, executed) => {
    const session = app.shell.currentWidget?.sessionContext;
    if (session && INTERRUPTS.includes((executed as { id: string }).id))
      interrupts.get(session)?.();
  });
  /** Waits for the notebook's kernel. False if it does not start, or the user interrupts. */
  const wait = async (session: Session): Promise<boolean> => {
    const interrupted = new Promise<true>((end) => interrupts.set(session, () => end(true)));
    const isInterrupted = await Promise.race([started(session), interrupted]);
    waits.delete(session);
    if (isInterrupted) return false;
    if (!session.session?.kernel && !session.isDisposed)
      lab.Notification.warning(`No cell of ${session.name} was run: ${NO_KERNEL}`, {
        autoClose: false,
      });
    return Boolean(session.session?.kernel);
  };
  return {
    async runCell(run) {
      const { cell, sessionContext: session } = run;
      if (cell.model.type !== 'code' || session?.kernelDisplayStatus !== 'initializing')
        return lab.runCell(run);
      // Cells share one promise, so that they go on in the order in which they were run.
      if (!waits.has(session)) waits.set(session, wait(session));
      cell.model.executionState = 'running';
      const mayRun = await waits.get(session);
      if (cell.isDisposed) return false;
      cell.model.executionState = 'idle';
      return mayRun === true && lab.runCell(run);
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
    // Call `session.initialize` only after JupyterLab has called it for this notebook. JupyterLab
    // has done that by the time the notebook's kernel language is set.
    if (session.kernelPreference.language !== undefined)
      session.initialize().then(() => session.hasNoKernel && end(), end);
  });
}
