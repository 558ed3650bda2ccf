import { shellQuote } from '../../../../core/config/shell-quote.ts';
import type { CellOutputs, RecentCell } from '../../../protocol/api/notebook-status.ts';
import { withoutVsCodeIds } from '../../../protocol/api/vscode-session-path.ts';
import { withSenderPrefix } from '../../../protocol/jupyter/user-notes.ts';
import { isErrorReply } from '../../../protocol/log/stop-on-error.ts';
import { type GatewayCell, isUnstarted } from '../kernels/cell.ts';
import { cellTitle } from '../kernels/detached-cells.ts';
import { cellSourceOf, isInteractive, isShownInNotebook } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { collectCellOutputs } from './cell-outputs.ts';

/** What a reloaded or reopened notebook is told about the cells that an earlier page started. */

/**
 * The user may have missed the end of a cell that took longer than this, even with a client
 * connected: the relay between Jupyter and the gateway stays connected when the browser closes.
 */
const LONG_CELL_MS = 60_000;
const CELLS_NAMED = 5;
const FOLLOWERS_KEPT = 8;
const SESSION_CHARS = 128;

function notebookCells({ cells, cellQueue: { decided } }: LiveKernel): GatewayCell[] {
  return [...decided.values(), ...cells.values()].filter(({ submit }) => isShownInNotebook(submit));
}

/** Gives a reloaded page the cells whose outputs the notebook's file may lack, oldest first. */
export function cellsForReloadedPage(
  kernel: LiveKernel,
  session: string | undefined,
): RecentCell[] {
  kernel.mutable.clients.reattached = session;
  const connected = new Set(Array.from(kernel.clients.links, (link) => link.session));
  return notebookCells(kernel)
    .filter(({ outputs }) => outputs !== 'saved')
    .map(({ submit }) => ({
      msgId: submit.msgId,
      session: submit.session,
      isConnected: submit.session !== '' && connected.has(submit.session),
      ...cellSourceOf(submit),
    }));
}

/** The kernel's followers after a page has reattached; undefined if they stay the same. */
export function followersAfterReattach(
  { cells, meta }: LiveKernel,
  session = '',
): string[] | undefined {
  const { followers = [] } = meta;
  const isNew = session !== '' && session.length <= SESSION_CHARS && !followers.includes(session);
  const follows = [...cells.values()].some(({ submit }) => submit.session !== session);
  return isNew && follows ? [...followers, session].slice(-FOLLOWERS_KEPT) : undefined;
}

/** A cell's state and outputs at this moment; undefined if the cell is no longer known. */
export function cellStateAndOutputs(kernel: LiveKernel, msgId: string): CellOutputs | undefined {
  const cell = [...kernel.cellQueue.known.values()].find(({ submit }) => submit.msgId === msgId);
  if (cell === undefined) return undefined;
  const messages = collectCellOutputs(kernel, cell).messages();
  const loss = cell.attempt > 0 && cell.decision?.type === 'abort' ? cell.decision : undefined;
  if (loss !== undefined && messages.at(-1)?.type !== 'error') {
    const text = `\n${withSenderPrefix(`this cell was lost, because ${loss.entry.message}.`)}\n`;
    messages.push({ type: 'stream', content: { name: 'stderr', text }, note: 'kernel' });
  }
  const count = cell.attempt > 0 ? cell.count : null;
  const isOver = cell.state === 'answered';
  const lacksStart = isOver && loss !== undefined && !cell.inputShown && !cell.stored;
  return { isOver, count, messages, ...(lacksStart && { lacksStart }) };
}

/** Records whether the page that started the cell may have missed its end. */
export function recordIfReplyMissed({ clients: { links } }: LiveKernel, cell: GatewayCell): void {
  if (links.size === 0 || performance.now() - cell.arrivedAt > LONG_CELL_MS)
    cell.outputs = 'missed';
}

/**
 * Handles a newly connected browser page: marks the unfinished cells of other client sessions as
 * missed, because the new page does not show their outputs.
 */
export function handlePageConnected({ cells }: LiveKernel, session: string): void {
  for (const cell of cells.values()) if (cell.submit.session !== session) cell.outputs = 'missed';
}

/** Notes for the next cell that a browser page runs, about cells that ended while it was away. */
export function missedCellNotes(kernel: LiveKernel, { submit }: GatewayCell): string[] {
  const missed = [...kernel.cellQueue.known.values()].filter(({ outputs }) => outputs === 'missed');
  if (missed.length === 0 || !isShownInNotebook(submit)) return [];
  for (const cell of missed) cell.outputs = 'sent';
  const ofOthers = missed.filter((cell) => cell.submit.session !== submit.session);
  return [...ofOthers.map(lostNote), fetchNote(kernel, ofOthers, submit.session)].filter(Boolean);
}

/**
 * Hosts do not report the source of a cell that has ended. So no page can show the error under a
 * cell that was lost before this gateway started, as in a reboot.
 */
function lostNote({ submit, decision, attempt, count }: GatewayCell): string {
  if (isInteractive(submit) || attempt === 0 || decision?.type !== 'abort') return '';
  return `cell [${count}] failed while you were away, with this error: ${decision.entry.message}`;
}

/**
 * A note for a browser page without the NotebookOS JupyterLab extension. It says what became of
 * the cells started before the page was loaded, and how to fetch their outputs. '' if there is
 * nothing to tell.
 */
function fetchNote(kernel: LiveKernel, missed: readonly GatewayCell[], session: string): string {
  const told = notebookCells(kernel).filter((cell) => missed.includes(cell));
  const reattached = [kernel.clients.reattached, ...(kernel.meta.followers ?? [])];
  if (told.length === 0 || reattached.includes(session)) return '';
  const lines = told.slice(0, CELLS_NAMED).map((cell) => `  ${outcome(cell)}: ${cellTitle(cell)}`);
  if (told.length > CELLS_NAMED) lines.push(`  and ${told.length - CELLS_NAMED} more`);
  const name = withoutVsCodeIds(kernel.meta.path).split('/').at(-1) || 'NOTEBOOK.ipynb';
  const id = kernel.id.slice(0, 8);
  if (told.some((cell) => cell === kernel.running))
    lines.push(
      `This cell waits for the running one, which Interrupt ends.\nnbos logs ${id} shows its output.`,
    );
  return [
    'this page may lack the outputs of cells that ran while you were away:',
    ...lines,
    'To fetch the outputs, save the notebook, run this command, and reload the notebook from disk:',
    `  nbos output ${id} --into ${shellQuote(name)}`,
  ].join('\n');
}

function outcome(cell: GatewayCell): string {
  const { decision, attempt } = cell;
  if (decision === undefined) return isUnstarted(cell) ? 'queued' : 'running';
  if (decision.type !== 'end') return attempt > 0 ? 'lost' : 'not run';
  const { content } = decision.reply;
  if (!isErrorReply(content)) return 'finished';
  return JSON.parse(content).ename === 'KeyboardInterrupt' ? 'interrupted' : 'failed';
}
