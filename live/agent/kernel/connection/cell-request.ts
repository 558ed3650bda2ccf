import { buildMessage, encodeUtf8, newHeader } from '../../../protocol/jupyter/headers.ts';
import { parseObject } from '../../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import type { CellRunRequest } from '../runtime.ts';

/** A cell's execute_request, ready to send to the kernel's process. */
export interface PreparedExecuteRequest {
  /** The client's request, with the helper's parameters added to its metadata. */
  readonly message: JupyterMessage;
  /**
   * The `busy` status and `execute_input` messages that the agent sends to clients on the kernel's
   * behalf. Empty if the kernel sends them itself.
   */
  announcement(session: string): JupyterMessage[];
}

/**
 * Builds the execute_request for a cell. With `mayAnnounce`, the agent sends clients `busy` and
 * `execute_input` in the kernel's place. The kernel would hand these messages to another Python
 * thread, which delays the reply of a short cell.
 */
export function prepareExecuteRequest(
  { request, count }: CellRunRequest,
  header: Uint8Array,
  nbos: object | undefined,
  mayAnnounce: boolean,
): PreparedExecuteRequest {
  const metadata = parseObject(encodeUtf8(request.metadata)) ?? {};
  const content = parseObject(encodeUtf8(request.content)) ?? {};
  const { code, silent } = content;
  const announced = mayAnnounce && typeof code === 'string' && !silent;
  // A client that names no cell, such as `nbos exec`, asks for notes in this field.
  const { notices, guest } = Object(metadata['nbos']);
  if (nbos !== undefined) metadata['nbos'] = { announced, notices, guest, ...nbos };
  // The gateway queues cells and handles stop_on_error itself. The kernel would abort any request
  // that arrives just after an error, whoever sent it.
  content['stop_on_error'] = false;
  const message = {
    header,
    parent: encodeUtf8('{}'),
    metadata: encodeUtf8(JSON.stringify(metadata)),
    content: encodeUtf8(JSON.stringify(content)),
    buffers: request.buffers.map((text) => Buffer.from(text, 'base64')),
  };
  const said = {
    status: { execution_state: 'busy' },
    execute_input: { code, execution_count: count },
  };
  return {
    message,
    announcement: (session) => messagesOf(announced ? said : {}, session, header),
  };
}

/** The iopub messages and the reply of a cell that only prints `text`, or fails with it. */
export function textOnlyCellMessages(
  request: CellRunRequest['request'],
  execution_count: number,
  session: string,
  { text, isRefused, needsForce = '' }: { text: string; isRefused?: true; needsForce?: string },
): { messages: JupyterMessage[]; reply: object } {
  const error = { ename: 'UsageError', evalue: text, traceback: text.split('\n') };
  const said = {
    status: { execution_state: 'busy' },
    execute_input: { code: parseObject(encodeUtf8(request.content))?.['code'], execution_count },
    ...(isRefused ? { error } : { stream: { name: 'stdout', text: `${text}\n` } }),
  };
  const outcome = isRefused
    ? { status: 'error', ...error, nbos_needs_force: needsForce }
    : { status: 'ok' };
  return {
    messages: messagesOf(said, session, encodeUtf8(request.header)),
    reply: { ...outcome, execution_count, payload: [], user_expressions: {} },
  };
}

function messagesOf(byType: object, session: string, parent: Uint8Array): JupyterMessage[] {
  return Object.entries(byType).map(([type, content]) =>
    buildMessage({ header: newHeader(type, session), parent, content }),
  );
}

const ASK_EXIT = Buffer.from('"ask_exit"');
/** Only small replies are parsed for `exit()`, because parsing blocks the event loop. */
const MAX_EXIT_REPLY_BYTES = 2 ** 20;

/** Whether an execute_reply says that the cell has called `exit()` or `quit()` on the kernel. */
export function replyRequestsExit({ content }: JupyterMessage): boolean {
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength);
  if (bytes.length > MAX_EXIT_REPLY_BYTES || !bytes.includes(ASK_EXIT)) return false;
  const payload = parseObject(content)?.['payload'];
  return (
    Array.isArray(payload) &&
    payload.some((each) => each?.source === 'ask_exit' && !each.keepkernel)
  );
}
