import { encodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { parseObject, readField } from '../../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';

const MAX_IDS = 1_000;
const MAX_ID_CHARS = 100;

/**
 * Tracks the subshells that one process has created. JupyterLab sends widget messages to a
 * subshell, and keeps its id even after hibernation or migration has replaced the process. The new
 * process would drop those messages, so they are redirected to its main shell.
 */
export class SubshellTracker {
  readonly #ids = new Set<string>();

  /** Records the subshell id from a create_subshell_reply. */
  learn({ header, content }: JupyterMessage): void {
    if (readField(header, 'msg_type') !== 'create_subshell_reply') return;
    const id = readField(content, 'subshell_id');
    if (id === undefined || id.length > MAX_ID_CHARS) return;
    this.#ids.add(id);
    if (this.#ids.size > MAX_IDS) this.#ids.delete(this.#ids.keys().next().value!);
  }

  /** Redirects a message for an unknown subshell to the main shell. */
  addressed(message: JupyterMessage): JupyterMessage {
    const id = readField(message.header, 'subshell_id');
    if (id === undefined || this.#ids.has(id)) return message;
    return { ...message, header: withoutSubshellId(message.header) };
  }
}

/**
 * Removes `subshell_id` from a message header, so that the kernel's main shell gets the message.
 */
export function withoutSubshellId(header: Uint8Array): Uint8Array {
  if (readField(header, 'subshell_id') === undefined) return header;
  return encodeUtf8(JSON.stringify({ ...parseObject(header), subshell_id: undefined }));
}
