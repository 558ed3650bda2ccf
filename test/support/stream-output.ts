import { buildMessage, newHeader } from '../../live/protocol/jupyter/headers.ts';
import type { JupyterMessage } from '../../live/protocol/jupyter/message.ts';

/** What a kernel sends when the user's code prints, under the request with the header `parent`. */
export function streamOutput(
  text: string,
  parent: Uint8Array,
  session: string,
  name: 'stdout' | 'stderr' = 'stderr',
): JupyterMessage {
  return buildMessage({ header: newHeader('stream', session), parent, content: { name, text } });
}
