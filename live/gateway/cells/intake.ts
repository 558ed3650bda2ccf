import { hasTooManyValues, MOST_VALUES, readField } from '../../jupyter/fields.ts';
import { textOf } from '../../jupyter/headers.ts';
import type { JupyterMessage } from '../../jupyter/message.ts';
import type { SubmitEntry } from '../../log/entries.ts';
import { answerOf } from '../delivery/answers.ts';
import type { Delivery } from '../delivery/delivery.ts';
import { newCell } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { hintsOf, needOf, requestBytes } from '../kernels/request.ts';
import type { ClientLink } from '../kernels/service.ts';
import type { Quotas } from '../quotas.ts';
import type { Uses } from '../shared.ts';
import type { Cells } from './cells.ts';
import { answerAgain } from './replies.ts';

export interface IntakeOptions extends Uses<'table' | 'limits' | 'isDraining'> {
  cells: Cells;
  delivery: Delivery;
  quotas: Quotas;
}

/** An idle kernel always takes a request of this size, whatever its user's other kernels hold. */
const SMALL_BYTES = 8_192;

/** Takes execute_requests in: who they are from, what they need, whether they were here before. */
export class Intake {
  readonly #options: IntakeOptions;

  constructor(options: IntakeOptions) {
    this.#options = options;
  }

  submit(kernel: LiveKernel, link: ClientLink, message: JupyterMessage): void {
    const { cells, delivery, limits, quotas } = this.#options;
    if (message.header.length > limits.cellHeaderBytes) {
      this.#refuse(
        kernel,
        link,
        message,
        `its header has more than ${limits.cellHeaderBytes} bytes`,
      );
      return;
    }
    const session = readField(message.header, 'session') ?? '';
    const msgId = readField(message.header, 'msg_id') ?? '';
    // A client that asks again wants the answer, not another run.
    if (answerAgain(delivery, kernel, { session, msgId }, link)) return;
    const unfit = this.#whyNot(kernel, message);
    const submit = unfit === '' ? submitEntryOf(kernel, session, msgId, message) : undefined;
    const why = submit === undefined ? unfit : quotas.whyNot(submit.userId, submit.need.gpuMillis);
    if (submit === undefined || why !== '') {
      this.#refuse(kernel, link, message, why);
      return;
    }
    const cell = newCell(submit, link);
    kernel.addCell(cell);
    cells.step(kernel, cell, { kind: 'received' });
  }

  /** Why a request is not even read; '' when it is. */
  #whyNot(kernel: LiveKernel, message: JupyterMessage): string {
    const { kernelQueue, kernelQueueBytes } = this.#options.limits;
    if (kernel.cells.size >= kernelQueue)
      return `more than ${kernelQueue} cells wait for this kernel`;
    if (requestBytes(message) + openBytes(kernel) > kernelQueueBytes)
      return `the code of cells that wait has more than ${Math.floor(kernelQueueBytes / 2 ** 20)} MB`;
    if (this.#overfills(kernel, requestBytes(message)))
      return 'too much code waits for your kernels (userQueueBytes): let some cells finish';
    if ([message.metadata, message.content].some(hasTooManyValues))
      return `the request has more than ${MOST_VALUES} values`;
    return this.#options.isDraining() ? 'the gateway is shutting down' : '';
  }

  #overfills({ cells, meta }: LiveKernel, bytes: number): boolean {
    if (cells.size === 0 && bytes <= SMALL_BYTES) return false;
    let all = bytes;
    for (const each of this.#options.table)
      if (each.meta.userId === meta.userId) all += openBytes(each);
    // A kernelQueueBytes that was raised above the user's limit still holds.
    const { userQueueBytes, kernelQueueBytes } = this.#options.limits;
    return all > Math.max(userQueueBytes, kernelQueueBytes);
  }

  /** Answers a request that is not accepted at all. */
  #refuse(kernel: LiveKernel, link: ClientLink, message: JupyterMessage, why: string): void {
    const { delivery } = this.#options;
    const error = { ename: 'CellRejected', evalue: why, traceback: [`CellRejected: ${why}`] };
    const content = JSON.stringify({ status: 'error', execution_count: kernel.count, ...error });
    const reply = answerOf('execute_reply', kernel.id, message.header, content);
    const asker = { link, session: link.session };
    const said = answerOf('error', kernel.id, message.header, JSON.stringify(error));
    delivery.broadcast(kernel, said);
    delivery.answer(kernel, asker, 'shell', reply);
    delivery.status(kernel, 'idle', message.header);
  }
}

function openBytes({ cells }: LiveKernel): number {
  let bytes = 0;
  for (const { submit } of cells.values()) bytes += requestBytes(submit);
  return bytes;
}

function submitEntryOf(
  kernel: LiveKernel,
  session: string,
  msgId: string,
  message: JupyterMessage,
): SubmitEntry {
  const content = textOf(message.content);
  const metadata = textOf(message.metadata);
  return {
    v: 1,
    type: 'submit',
    cell: kernel.nextCell++,
    session,
    msgId,
    userId: kernel.meta.userId,
    submittedAt: Date.now(),
    need: needOf(kernel.meta.need, hintsOf({ content, metadata })),
    header: textOf(message.header),
    metadata,
    content,
    buffers: message.buffers.map((buffer) => Buffer.from(buffer).toString('base64')),
  };
}
