import { parseObject, readField } from '../../jupyter/fields.ts';
import { bytesOf } from '../../jupyter/headers.ts';
import type { JupyterMessage } from '../../jupyter/message.ts';

const MOST_IDS = 1_000;
const MOST_ID_CHARS = 100;

/**
 * The subshells that one process has created. JupyterLab sends the messages of widgets to a
 * subshell and keeps its id, also when the kernel has another process after a sleep or a move. That
 * process would drop them, so they go to its main shell.
 */
export class Subshells {
  readonly #ids = new Set<string>();

  /** Takes an answer on the control channel. */
  learn({ header, content }: JupyterMessage): void {
    if (readField(header, 'msg_type') !== 'create_subshell_reply') return;
    const id = readField(content, 'subshell_id');
    if (id === undefined || id.length > MOST_ID_CHARS) return;
    this.#ids.add(id);
    if (this.#ids.size > MOST_IDS) this.#ids.delete(this.#ids.keys().next().value!);
  }

  /** A client's message as this process can take it. */
  addressed(message: JupyterMessage): JupyterMessage {
    const id = readField(message.header, 'subshell_id');
    if (id === undefined || this.#ids.has(id)) return message;
    return { ...message, header: forMainShell(message.header) };
  }
}

/** The same header without a subshell. */
export function forMainShell(header: Uint8Array): Uint8Array {
  if (readField(header, 'subshell_id') === undefined) return header;
  return bytesOf(JSON.stringify({ ...parseObject(header), subshell_id: undefined }));
}
