import { buildMessage, newHeader } from '../../../protocol/jupyter/headers.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import type { AbortEntry } from '../../../protocol/log/entries.ts';

/** Messages that the gateway sends on a kernel's behalf. `session` is the kernel's id. */

/** A kernel's state, as the gateway announces it to clients in status messages. */
export type JupyterExecutionState = 'starting' | 'busy' | 'idle' | 'restarting' | 'died' | 'dead';

/**
 * States as sent to clients. In Jupyter, "restarting" means that the kernel died: JupyterLab alerts
 * the user and reconnects. So a restart that the user asked for is sent as "starting".
 */
const SAID: Partial<Record<JupyterExecutionState, string>> = {
  restarting: 'starting',
  died: 'restarting',
};

/** Builds the iopub `status` message that tells clients a kernel's state. */
export function statusMessage(
  session: string,
  state: JupyterExecutionState,
  parent?: Uint8Array,
): JupyterMessage {
  return buildMessage({
    header: newHeader('status', session),
    ...(parent === undefined ? {} : { parent }),
    content: { execution_state: SAID[state] ?? state },
  });
}

/**
 * Builds a Jupyter message that responds to the request with the header `parent`. `content` and
 * `metadata` are JSON text.
 */
export function buildResponseMessage(
  type: string,
  session: string,
  parent: Uint8Array,
  content: string,
  metadata = '{}',
): JupyterMessage {
  return {
    ...buildMessage({ header: newHeader(type, session), parent }),
    content: Buffer.from(content),
    metadata: Buffer.from(metadata),
  };
}

/** The contents of the Jupyter messages that tell a client that its cell was aborted. */
export interface AbortReply {
  /** content of the execute_reply */
  reply: Record<string, unknown>;
  /** content of an iopub `error` to show under the cell; null for a plain `aborted` reply */
  error: Record<string, unknown> | null;
}

/** Builds the reply and error output for a cell that ended without a result. */
export function buildAbortReply(entry: AbortEntry, count: number): AbortReply {
  const { reason, message } = entry;
  if (reason === 'stop-on-error' || reason === 'kernel-restarted' || reason === 'kernel-closed') {
    return { reply: { status: 'aborted', execution_count: count }, error: null };
  }
  const ename = NAMES[reason] ?? 'CellAborted';
  const error = { ename, evalue: message, traceback: [`${ename}: ${message}`] };
  const reply = { status: 'error', execution_count: count, ...error };
  return { reply: { ...reply, user_expressions: {}, payload: [] }, error };
}

const NAMES: Partial<Record<AbortEntry['reason'], string>> = {
  interrupted: 'KeyboardInterrupt',
  'executor-died': 'ExecutorDied',
  'host-lost': 'ExecutorLost',
  fenced: 'ExecutorLost',
  rejected: 'CellRejected',
  drained: 'CellRejected',
};
