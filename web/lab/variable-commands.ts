import { showLabDialog } from './dialog.ts';
import type {
  Application,
  CodeCell,
  Kernel,
  LabModules,
  NotebookPanel,
} from './jupyterlab-types.ts';
import { KERNEL_CHANGE_TIMEOUT_MS, sendNotebookRequest } from './notebook-request.ts';

/**
 * This file implements the JupyterLab commands "Restore variables to before this cell" and
 * "Duplicate with variables".
 */

const RESTORE = 'notebookos:restore-variables';
const MAX_NAME_CHARS = 60;
const BUSY = 'Restoring waits for the running and queued cells, and undoes their changes too.';

/**
 * Adds "Restore variables to before this cell" to the context menu of code cells. `kernelOf`
 * returns a notebook's kernel if it is a NotebookOS kernel.
 */
export function addRestoreCommand(
  lab: LabModules,
  app: Application,
  kernelOf: (panel: NotebookPanel | null) => Kernel | undefined,
): void {
  const { shell, commands, contextMenu } = app;
  commands.addCommand(RESTORE, {
    label: 'Restore variables to before this cell',
    isVisible: () => kernelOf(shell.currentWidget) !== undefined,
    execute: () => {
      const panel = shell.currentWidget!;
      // A right-click in a cell's editor does not select the cell.
      const clicked = app.contextMenuHitTest((node) => node.classList.contains('jp-CodeCell'));
      const cell = panel.content.widgets.find(({ node }) => node === clicked);
      if (cell === undefined)
        return showLabDialog(lab, 'Variables not restored', 'Right-click the cell again.');
      return runUndo(
        lab,
        kernelOf(panel)!,
        `--before ${cell.model.id}`,
        `Before ${nameOf(cell)}\n\n`,
      );
    },
  });
  contextMenu.addItem({ command: RESTORE, selector: '.jp-Notebook .jp-CodeCell', rank: 11 });
}

/** A cell's execution count and first line, such as `cell [2]: x.clear()`. */
function nameOf({ model }: CodeCell): string {
  const code = model.sharedModel.getSource().trim();
  const start = code.split('\n')[0]!.slice(0, MAX_NAME_CHARS);
  return `cell [${model.executionCount ?? ' '}]: ${start}${start === code ? '' : ' …'}`;
}

/** Runs `%undo TARGET`, and shows the result in a dialog. Each dialog begins with `lead`. */
export async function runUndo(
  lab: LabModules,
  kernel: Kernel,
  target: string,
  lead = '',
): Promise<void> {
  if (
    kernel.status !== 'busy' ||
    (await showLabDialog(lab, 'A cell is running', lead + BUSY, 'Restore afterwards'))
  )
    await restore(lab, kernel, `%undo ${target}`, lead);
}

async function restore(lab: LabModules, kernel: Kernel, code: string, lead: string): Promise<void> {
  const future = kernel.requestExecute({ code, stop_on_error: false }, true, {
    nbos: { isFromMenu: true },
  });
  let printed = '';
  future.onIOPub = ({ content }) => {
    if (content['name'] === 'stdout') printed += content['text'];
  };
  const { content } = await future.done;
  const { status, evalue = 'An earlier cell failed.' } = content;
  const needsForce = content.nbos_needs_force;
  if (status === 'ok') await showLabDialog(lab, 'Variables restored', lead + printed);
  else if (!needsForce) await showLabDialog(lab, 'Variables not restored', lead + evalue);
  else if (await showLabDialog(lab, 'Restore anyway?', lead + needsForce, 'Restore'))
    await restore(lab, kernel, `${code} --force`, lead);
}

/** Saves and copies the notebook, forks its kernel for the copy, and opens the copy. */
export async function duplicateWithVariables(
  lab: LabModules,
  { serviceManager: { contents }, commands }: Application,
  { context }: NotebookPanel,
  kernel: Kernel,
): Promise<void> {
  await context.save();
  const directory = context.path.replace(/\/?[^/:]*$/, '');
  const { name, path } = await contents.copy(context.path, directory);
  let reply = await sendNotebookRequest(kernel, { fork: { name } }, KERNEL_CHANGE_TIMEOUT_MS);
  if (reply?.status === 'error' && reply.ename === 'change-refused') {
    if (!(await showLabDialog(lab, 'Duplicate anyway?', reply.evalue, 'Duplicate')))
      return contents.delete(path);
    reply = await sendNotebookRequest(
      kernel,
      { fork: { name, force: true } },
      KERNEL_CHANGE_TIMEOUT_MS,
    );
  }
  if (reply?.status !== 'ok' || reply.fork === undefined) {
    await contents.delete(path);
    const why = reply?.status === 'error' ? reply.evalue : 'The gateway did not fork the kernel.';
    return lab.showErrorMessage('The notebook was not duplicated', why);
  }
  await commands.execute('docmanager:open', { path });
  if (reply.fork.notes.length > 0) await showLabDialog(lab, name, reply.fork.notes.join('\n'));
}
