import { randomUUID } from 'node:crypto';
import { parseHeader } from '../../protocol/jupyter/json-fields.ts';
import type { Channel, JupyterMessage } from '../../protocol/jupyter/message.ts';
import { FallbackResponder } from './fallback-responder.ts';
import type { KernelRelay, RelayedKernel } from './relay.ts';

const MAX_QUEUED = 10_000;

interface Request {
  channel: Channel;
  message: JupyterMessage;
  isCell: boolean;
}

/**
 * Stands in for a kernel that waits for hosts, so that its notebook can show the reason. Answers
 * `kernel_info_request`, without which Jupyter sends no cells, and queues all other requests.
 */
export class PlaceholderKernel implements RelayedKernel {
  readonly session = randomUUID();
  readonly #local: FallbackResponder;
  readonly #language: string;
  /** false if waiting cannot help, so that cells end at once with the reason */
  readonly #waits: boolean;
  #reason: string;
  #queue: Request[] = [];

  constructor(relay: Pick<KernelRelay, 'answer'>, language: string, reason: string, waits = true) {
    this.#waits = waits;
    this.#local = new FallbackResponder(relay, this.session);
    this.#language = language;
    this.#reason = reason;
  }

  send(channel: Channel, message: JupyterMessage): void {
    const header = parseHeader(message.header);
    const request = { channel, message, isCell: header?.msg_type === 'execute_request' };
    if (header?.msg_type === 'kernel_info_request') {
      this.#local.info(channel, message, this.#language, this.#reason);
    } else if (this.#waits && this.#queue.length < MAX_QUEUED) {
      this.#queue.push(request);
      this.#show(request, 'display_data', `waiting: ${this.#reason}`);
    } else if (request.isCell) {
      this.#show(request, 'display_data', `this cell did not run: ${this.#reason}`);
      this.#abort(request);
    }
  }

  /** Updates the notices under the waiting cells. */
  setReason(reason: string): void {
    if (reason !== this.#reason) this.#update(`waiting: ${reason}`);
    this.#reason = reason;
  }

  /** Forwards the queued requests to the kernel that has started. */
  handOver(kernel: Pick<RelayedKernel, 'send'>): void {
    this.#update('the kernel has started.');
    for (const { channel, message } of this.#queue.splice(0)) kernel.send(channel, message);
  }

  async interrupt(): Promise<void> {
    this.#update(`this cell did not run: ${this.#reason}`);
    for (const request of this.#queue) if (request.isCell) this.#abort(request);
    this.#queue = this.#queue.filter(({ isCell }) => !isCell);
  }

  close(): Promise<void> {
    return this.interrupt();
  }

  #abort(request: Request): void {
    this.#local.aborted(request.channel, request.message);
  }

  #update(text: string): void {
    for (const request of this.#queue) this.#show(request, 'update_display_data', text);
  }

  #show(request: Request, type: string, text: string): void {
    if (!request.isCell) return;
    const id = `nbos-wait-${parseHeader(request.message.header)?.msg_id}`;
    this.#local.note(
      request.message,
      { kind: 'waiting', text },
      id,
      type === 'update_display_data',
    );
  }
}
