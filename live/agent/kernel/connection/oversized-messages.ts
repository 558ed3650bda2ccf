import { encodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { readField } from '../../../protocol/jupyter/json-fields.ts';
import {
  type Channel,
  type JupyterMessage,
  messageBytes,
} from '../../../protocol/jupyter/message.ts';
import { buildStreamNote, withSenderPrefix } from '../../../protocol/jupyter/user-notes.ts';
import type { KernelLimits } from '../limits.ts';

/** Headers are scanned on the agent's event loop, so they must be small. */
const MAX_HEADER_BYTES = 2 ** 20;

/**
 * Replaces an oversized kernel message by a small one that explains why. All kernels of a host
 * share its event loop and its link to the gateway. Undefined if even the headers are too large.
 */
export function replaceIfOversized(
  channel: Channel,
  message: JupyterMessage,
  { outputBytes, outputBuffers, recordBytes }: KernelLimits,
): JupyterMessage | undefined {
  const { header, parent, buffers } = message;
  if (header.length + parent.length > MAX_HEADER_BYTES) return undefined;
  const bytes = messageBytes(message);
  // Outside iopub, allow at least `recordBytes`: the Python helper's replies carry changed
  // variables, and must get through even if the output limit is lower.
  const isLong = bytes > (channel === 'iopub' ? outputBytes : Math.max(outputBytes, recordBytes));
  const hasMany = buffers.length > outputBuffers;
  if (!isLong && !hasMany) return message;
  const size = hasMany ? `${buffers.length} buffers` : `${(bytes / 1e6).toFixed(1)} MB`;
  const why = `of ${size} was left out: it is too large to be sent.`;
  if (channel === 'iopub')
    return buildStreamNote('output-lost', `an output ${why}`, parent, 'nbos');
  // Truncate an execute_reply instead of replacing it, because it tells how the cell ended. The
  // replica shortens it further for the Raft log.
  if (channel === 'shell' && readField(header, 'msg_type') === 'execute_reply') {
    const content = message.content.subarray(0, recordBytes + 1);
    return { header, parent, metadata: encodeUtf8('{}'), content, buffers: [] };
  }
  // The replacement for an input prompt hides the typing, as the original may ask for a password.
  const said =
    channel === 'stdin'
      ? { prompt: withSenderPrefix(`a prompt ${why} `), password: true }
      : { status: 'error', ename: 'ReplyTooLarge', evalue: `A reply ${why}`, traceback: [] };
  const content = encodeUtf8(JSON.stringify(said));
  return { header, parent, metadata: encodeUtf8('{}'), content, buffers: [] };
}
