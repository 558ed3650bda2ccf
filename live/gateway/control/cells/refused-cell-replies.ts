import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { type OwnError, ownErrorMetadata } from '../../../protocol/jupyter/own-errors.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import { buildResponseMessage } from '../delivery/jupyter-replies.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { AttachedClient } from '../kernels/service-interface.ts';

/**
 * The execute_requests of one "Run All" in a notebook are assumed to arrive less than this many ms
 * apart.
 */
const QUIET_MS = 250;
const LONGEST_MS = 5_000;

interface Held {
  readonly since: number;
  timer: NodeJS.Timeout;
  readonly release: () => void;
}

/**
 * Answers requests that are refused before they reach a kernel's log. A refusal must stop Run All,
 * whose later cells are still in flight. So the reply is held until the client pauses, and cells
 * that arrive meanwhile are aborted. A client that waits for each reply loses no cell.
 */
export class RefusedCellResponder {
  readonly #delivery: MessageDelivery;
  readonly #held = new Map<AttachedClient, Held>();

  constructor(delivery: MessageDelivery) {
    this.#delivery = delivery;
  }

  close(): void {
    for (const { release } of this.#held.values()) release();
  }

  /** Replies with an error. With `stops`, the cells that follow are aborted. */
  refuse(
    kernel: LiveKernel,
    link: AttachedClient,
    { header }: JupyterMessage,
    why: string,
    stops: boolean,
  ): void {
    const error = { ename: 'CellRejected', evalue: why, traceback: [`CellRejected: ${why}`] };
    const answer = (): void => {
      this.#delivery.broadcast(
        kernel,
        buildResponseMessage('error', kernel.id, header, JSON.stringify(error)),
      );
      this.#reply(kernel, link, header, { status: 'error', ...error }, 'aborted');
    };
    if (!stops || this.#held.has(link)) {
      answer();
      return;
    }
    const release = (): void => {
      clearTimeout(this.#held.get(link)?.timer);
      this.#held.delete(link);
      answer();
    };
    this.#held.set(link, {
      since: performance.now(),
      timer: setTimeout(release, QUIET_MS),
      release,
    });
  }

  /** Whether this client's requests are being aborted after a refused cell. */
  isStopping(link: AttachedClient): boolean {
    return this.#held.has(link);
  }

  abort(kernel: LiveKernel, link: AttachedClient, { header }: JupyterMessage): void {
    const held = this.#held.get(link)!;
    if (performance.now() - held.since < LONGEST_MS) {
      clearTimeout(held.timer);
      held.timer = setTimeout(held.release, QUIET_MS);
    }
    this.#reply(kernel, link, header, { status: 'aborted' });
  }

  #reply(
    kernel: LiveKernel,
    link: AttachedClient,
    header: Uint8Array,
    fields: object,
    error?: OwnError,
  ): void {
    const content = JSON.stringify({ execution_count: kernel.cellQueue.count, ...fields });
    const reply = buildResponseMessage(
      'execute_reply',
      kernel.id,
      header,
      content,
      ownErrorMetadata(error),
    );
    this.#delivery.answer(kernel, { link, session: link.session }, 'shell', reply);
    this.#delivery.idle(kernel, link, header);
  }
}
