import { readField } from './json-fields.ts';
import type { JupyterMessage } from './message.ts';

/** Whether an input_reply is meant for `prompt`. A reply that names no prompt fits any. */
export function answersPrompt({ parent }: JupyterMessage, prompt: JupyterMessage): boolean {
  if (readField(parent, 'msg_type') !== 'input_request') return true;
  return readField(parent, 'msg_id') === readField(prompt.header, 'msg_id');
}

/**
 * The latest `input()` prompt of a kernel's process. The agent keeps it, because the prompt or its
 * answer can be lost with a gateway, and the cell would then wait for ever.
 */
export class PendingInputPrompt {
  #latest: JupyterMessage | undefined;
  #state: 'open' | 'withdrawn' | 'answered' = 'answered';

  /** The input_request for which the process is waiting, if any. */
  get request(): JupyterMessage | undefined {
    return this.#state === 'open' ? this.#latest : undefined;
  }

  open(request: JupyterMessage): void {
    this.#latest = request;
    this.#state = 'open';
  }

  /** Stops repeating the prompt. It can still be answered, as a cell may ignore an interrupt. */
  withdraw(): void {
    if (this.#state === 'open') this.#state = 'withdrawn';
  }

  /** Returns false for a repeated or outdated answer, which the next `input()` must not read. */
  accept(reply: JupyterMessage): boolean {
    const namesPrompt = readField(reply.parent, 'msg_type') === 'input_request';
    if (namesPrompt && this.#latest !== undefined)
      if (this.#state === 'answered' || !answersPrompt(reply, this.#latest)) return false;
    this.#state = 'answered';
    return true;
  }
}
