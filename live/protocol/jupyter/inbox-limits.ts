import { limitDefaultsOf, limitsToOptions } from '../limit-definitions.ts';
import { buildMessage, newHeader } from './headers.ts';
import { readField } from './json-fields.ts';
import { type Channel, type JupyterMessage, messageBytes } from './message.ts';
import { buildStreamNote } from './user-notes.ts';

const INBOX = {
  maxQueuedBytes: [
    64 * 2 ** 20,
    'limit on the total size of the client messages that wait for one kernel process',
  ],

  /** Most client messages, except cells, waiting for a kernel process. */
  maxQueued: 1_000,
} as const;

/** Default limits on client messages queued for a kernel, both in the gateway and on its host. */
export const INBOX_LIMITS = limitDefaultsOf(INBOX);
export type InboxLimits = typeof INBOX_LIMITS;
export const INBOX_LIMIT_OPTIONS = limitsToOptions('kernel', INBOX);

/** Whether the queue of messages for a process has reached a limit. */
export function isInboxFull(
  waiting: readonly { message: JupyterMessage }[],
  { maxQueued, maxQueuedBytes }: InboxLimits,
): boolean {
  if (waiting.length >= maxQueued) return true;
  return waiting.reduce((bytes, { message }) => bytes + messageBytes(message), 0) >= maxQueuedBytes;
}

const WHY =
  'too many messages wait for this kernel (maxQueuedBytes, userMessageBytes), so this ' +
  'message was not delivered. Try again when the kernel is idle.';

/**
 * The response when a kernel's queue is full: an error reply to a request, else a stderr message.
 */
export function inboxFullResponse(
  channel: Channel,
  { header: parent }: JupyterMessage,
  session: string,
): [Channel, JupyterMessage] {
  const type = readField(parent, 'msg_type') ?? '';
  if (!type.endsWith('_request')) return ['iopub', buildStreamNote('limit', WHY, parent, session)];
  const header = newHeader(type.replace(/request$/, 'reply'), session);
  const content = { status: 'error', ename: 'KernelBusy', evalue: WHY, traceback: [] };
  return [channel, buildMessage({ header, parent, content })];
}
