import { parseHeader, readField } from '../protocol/jupyter/json-fields.ts';
import type { JupyterMessage, MessageHeader } from '../protocol/jupyter/message.ts';

/**
 * Most message ids in each of the two sets below. Older ids can be forgotten, because a restarted
 * gateway repeats only what was sent just before the restart.
 */
const GENERATION = 16_384;
const REBUILT = ['execute_reply', 'error', 'status'];

/**
 * Remembers a client's latest messages. A new gateway repeats the messages that its predecessor had
 * sent but not yet acknowledged, and jupyter_client raises "Duplicate Signature" on a repetition.
 */
export class DuplicateMessageFilter {
  #newer = new Set<string>();
  #older = new Set<string>();

  /** Records a message. Returns false if it was received before. */
  add(message: JupyterMessage, header: MessageHeader): boolean {
    if (!this.#remember(`${header.msg_id} ${header.date}`)) return false;
    // Gateways build replies, abort errors and statuses anew, so their request identifies them.
    const { msg_type: type, username } = header;
    if (username !== 'nbos' || !REBUILT.includes(type)) return true;
    const request = parseHeader(message.parent);
    if (request?.msg_type !== 'execute_request') return true;
    const key = `${type} ${request.msg_id} ${request.date}`;
    // A cell can have several statuses, of which `idle` is the last.
    const isLast = type !== 'status' || readField(message.content, 'execution_state') === 'idle';
    return isLast ? this.#remember(key) : !this.#has(key);
  }

  #has(key: string): boolean {
    return this.#newer.has(key) || this.#older.has(key);
  }

  #remember(key: string): boolean {
    if (this.#has(key)) return false;
    if (this.#newer.size >= GENERATION) [this.#older, this.#newer] = [this.#newer, new Set()];
    this.#newer.add(key);
    return true;
  }
}
