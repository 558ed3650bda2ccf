import { parseHeader } from '../jupyter/fields.ts';
import type { JupyterMessage, MessageHeader } from '../jupyter/message.ts';

/** Half of the most messages that are remembered. Only the last moments' messages are repeated. */
const GENERATION = 16_384;

/**
 * Remembers a client's latest messages. A new gateway repeats the messages that its predecessor had
 * sent but not yet acknowledged, and jupyter_client raises "Duplicate Signature" on a repetition.
 */
export class ReceivedMessages {
  #newer = new Set<string>();
  #older = new Set<string>();

  /** Records a message. Returns false if it was received before. */
  add(message: JupyterMessage, header: MessageHeader): boolean {
    const key = identity(message, header);
    if (this.#newer.has(key) || this.#older.has(key)) return false;
    if (this.#newer.size >= GENERATION) [this.#older, this.#newer] = [this.#newer, new Set()];
    this.#newer.add(key);
    return true;
  }
}

/** Gateways build a cell's reply and abort error anew each time, so the request identifies them. */
function identity({ parent }: JupyterMessage, header: MessageHeader): string {
  const { msg_type: type, username } = header;
  const isRebuilt = type === 'execute_reply' || (type === 'error' && username === 'nbos');
  const { msg_id, date } = (isRebuilt && parseHeader(parent)) || header;
  return `${type} ${msg_id} ${date}`;
}
