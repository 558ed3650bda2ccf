import type { SubmitEntry } from '../../log/entries.ts';
import { isEndedByStop, STOP_ERROR } from '../../log/server-stop.ts';
import { isReturn } from '../../wire/gpu-return.ts';
import { abortAnswer, answerOf } from '../delivery/answers.ts';
import type { Delivery } from '../delivery/delivery.ts';
import { type Cell, type DecidedEntry, headerOf } from '../kernels/cell.ts';
import { DECIDED_BYTES, DECIDED_KEPT, type LiveKernel } from '../kernels/kernel.ts';
import { cellKey } from '../kernels/line.ts';
import { requestBytes } from '../kernels/request.ts';

/** Sends a finished or aborted cell's execute_reply, followed by the idle status. */
export function sendReply(delivery: Delivery, kernel: LiveKernel, cell: Cell): void {
  const { submit, decision } = cell;
  const header = headerOf(cell);
  const asker = { link: cell.link, session: submit.session };
  if (isReturn(submit)) {
    delivery.status(kernel, 'idle', header, cell.cell);
    return;
  }
  kernel.activity.used(Date.now());
  const showError = (error: object): void =>
    delivery.broadcast(
      kernel,
      answerOf('error', kernel.id, header, JSON.stringify(error)),
      cell.cell,
    );
  if (decision?.type === 'end') {
    // Notebooks show errors only from iopub, and this one is the agent's, not the kernel's.
    if (isEndedByStop(decision)) showError(STOP_ERROR);
    const { content, metadata } = decision.reply;
    const reply = answerOf('execute_reply', kernel.id, header, content, metadata);
    delivery.answer(kernel, asker, 'shell', reply, cell.cell);
  } else if (decision !== undefined) {
    const { reply, error } = abortAnswer(decision.entry, cell.count);
    const { id } = kernel;
    if (cell.attempt === 0) delivery.status(kernel, 'busy', header, cell.cell);
    if (error !== null) showError(error);
    const message = answerOf('execute_reply', id, header, JSON.stringify(reply));
    delivery.answer(kernel, asker, 'shell', message, cell.cell);
  }
  delivery.status(kernel, 'idle', header, cell.cell);
}

/**
 * Returns true for a repeated request, whose reply then goes to `link`, now or when it is ready.
 */
export function answerAgain(
  delivery: Delivery,
  kernel: LiveKernel,
  { session, msgId }: Pick<SubmitEntry, 'session' | 'msgId'>,
  link: Cell['link'],
): boolean {
  const known = kernel.line.known.get(cellKey(session, msgId));
  if (known === undefined) return false;
  known.link = link;
  if (known.state === 'answered') sendReply(delivery, kernel, known);
  return true;
}

/** Marks a cell as answered with the given END or ABORT, and caches it. Sends no reply. */
export function rememberAs(kernel: LiveKernel, cell: Cell, decision: DecidedEntry): void {
  Object.assign(cell, { state: 'answered', decision });
  remember(kernel, cell);
}

/** Caches an answered cell for repeated requests, and evicts the oldest. */
export function remember(kernel: LiveKernel, cell: Cell): void {
  kernel.own.line.decided.set(cell.cell, cell);
  kernel.own.line.known.set(cellKey(cell.submit.session, cell.submit.msgId), cell);
  let bytes = 0;
  for (const { submit } of kernel.line.decided.values()) bytes += requestBytes(submit);
  while (
    kernel.line.decided.size > DECIDED_KEPT ||
    (bytes > DECIDED_BYTES && kernel.line.decided.size > 1)
  ) {
    const [number, { submit }] = kernel.line.decided.entries().next().value!;
    bytes -= requestBytes(submit);
    kernel.own.line.decided.delete(number);
    kernel.own.line.known.delete(cellKey(submit.session, submit.msgId));
  }
}
