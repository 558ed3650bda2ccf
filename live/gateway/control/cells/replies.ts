import { ownErrorMetadata } from '../../../protocol/jupyter/own-errors.ts';
import type { SubmitEntry } from '../../../protocol/log/entries.ts';
import { isEndedByServerStop, SERVER_STOP_ERROR } from '../../../protocol/log/server-stop-error.ts';
import { isBetweenCellGpuRequest } from '../../../protocol/wire/between-cell-gpu.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import { buildAbortReply, buildResponseMessage } from '../delivery/jupyter-replies.ts';
import { type CellFinalEntry, type GatewayCell, requestHeaderOf } from '../kernels/cell.ts';
import { cellKey } from '../kernels/cell-queue.ts';
import { requestBytes } from '../kernels/execute-request.ts';
import { type LiveKernel, MAX_FINISHED_CELL_BYTES, MAX_FINISHED_CELLS } from '../kernels/kernel.ts';

/** Sends a finished or aborted cell's execute_reply, followed by the idle status. */
export function sendReply(delivery: MessageDelivery, kernel: LiveKernel, cell: GatewayCell): void {
  const { submit, decision } = cell;
  const header = requestHeaderOf(cell);
  const asker = { link: cell.link, session: submit.session };
  if (isBetweenCellGpuRequest(submit)) {
    delivery.status(kernel, 'idle', header, cell.cell);
    return;
  }
  if (!cell.hasEndedEarlier) kernel.activity.used(Date.now());
  const showError = (error: object): void =>
    delivery.broadcast(
      kernel,
      buildResponseMessage('error', kernel.id, header, JSON.stringify(error)),
      cell.cell,
    );
  if (decision?.type === 'end') {
    // Notebooks show errors only from iopub, and this one is the agent's, not the kernel's.
    if (isEndedByServerStop(decision)) showError(SERVER_STOP_ERROR);
    const { content, metadata } = decision.reply;
    const reply = buildResponseMessage('execute_reply', kernel.id, header, content, metadata);
    delivery.answer(kernel, asker, 'shell', reply, cell.cell);
  } else if (decision !== undefined) {
    const { reply, error } = buildAbortReply(decision.entry, cell.count);
    const { id } = kernel;
    if (cell.attempt === 0) delivery.status(kernel, 'busy', header, cell.cell);
    if (error !== null) showError(error);
    const mark = ownErrorMetadata(error === null ? undefined : 'aborted');
    const message = buildResponseMessage('execute_reply', id, header, JSON.stringify(reply), mark);
    delivery.answer(kernel, asker, 'shell', message, cell.cell);
  }
  delivery.status(kernel, 'idle', header, cell.cell);
}

/**
 * Returns true for a repeated request, whose reply then goes to `link`, now or when it is ready.
 */
export function answerDuplicateRequest(
  delivery: MessageDelivery,
  kernel: LiveKernel,
  { session, msgId }: Pick<SubmitEntry, 'session' | 'msgId'>,
  link: GatewayCell['link'],
): boolean {
  const known = kernel.cellQueue.known.get(cellKey(session, msgId));
  if (known === undefined) return false;
  known.link = link;
  if (known.state === 'answered') sendReply(delivery, kernel, known);
  return true;
}

/** Marks a cell as answered with the given END or ABORT, and caches it. Sends no reply. */
export function markAnswered(
  kernel: LiveKernel,
  cell: GatewayCell,
  decision: CellFinalEntry,
): void {
  Object.assign(cell, { state: 'answered', decision });
  cacheAnsweredCell(kernel, cell);
}

/** Caches an answered cell for repeated requests, and evicts the oldest. */
export function cacheAnsweredCell(kernel: LiveKernel, cell: GatewayCell): void {
  kernel.mutable.cellQueue.decided.set(cell.cell, cell);
  kernel.mutable.cellQueue.known.set(cellKey(cell.submit.session, cell.submit.msgId), cell);
  let bytes = 0;
  for (const { submit } of kernel.cellQueue.decided.values()) bytes += requestBytes(submit);
  while (
    kernel.cellQueue.decided.size > MAX_FINISHED_CELLS ||
    (bytes > MAX_FINISHED_CELL_BYTES && kernel.cellQueue.decided.size > 1)
  ) {
    const [number, { submit }] = kernel.cellQueue.decided.entries().next().value!;
    bytes -= requestBytes(submit);
    kernel.mutable.cellQueue.decided.delete(number);
    kernel.mutable.cellQueue.known.delete(cellKey(submit.session, submit.msgId));
  }
}
