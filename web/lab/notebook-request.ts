import {
  NOTEBOOK_REQUEST_MSG_TYPE,
  type NotebookControlReply,
  type NotebookControlRequest,
} from '../../live/protocol/api/notebook-status.ts';
import type { Kernel } from './jupyterlab-types.ts';

/**
 * Timeout of requests that change a kernel, such as hibernating or forking it. The timeout is long
 * because the kernel's variables may have to be saved first.
 */
export const KERNEL_CHANGE_TIMEOUT_MS = 600_000;

/**
 * Sends a NotebookOS request (for the status, or for a change) on the kernel's control channel,
 * which a running cell does not block. Resolves with undefined on timeout or while disconnected.
 */
export function sendNotebookRequest(
  kernel: Kernel,
  content: NotebookControlRequest,
  limitMs: number,
): Promise<NotebookControlReply | undefined> {
  // Do not send while disconnected: JupyterLab would queue the request and deliver it much later.
  if (kernel.connectionStatus !== 'connected') return Promise.resolve(undefined);
  const header = {
    msg_id: crypto.getRandomValues(new Uint32Array(4)).join('-'),
    msg_type: NOTEBOOK_REQUEST_MSG_TYPE,
    session: kernel.clientId,
    username: '',
    date: new Date().toISOString(),
    version: '5.3',
  };
  const message = { channel: 'control', header, parent_header: {}, metadata: {}, content };
  return new Promise((resolve) => {
    const future = kernel.sendControlMessage({ ...message, buffers: [] }, true);
    const end = (reply?: NotebookControlReply): void => {
      clearTimeout(timer);
      // Dispose of JupyterLab's request object now. It would otherwise wait forever for an `idle`
      // status message, which the gateway does not send for this request.
      future.dispose();
      resolve(reply);
    };
    const timer = setTimeout(end, limitMs);
    future.onReply = (reply) => end(reply.content as NotebookControlReply);
  });
}
