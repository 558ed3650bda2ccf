import { createHmac, timingSafeEqual } from 'node:crypto';
import type { JupyterMessage } from './message.ts';

const DELIMITER = Buffer.from('<IDS|MSG>');
const EMPTY = Buffer.alloc(0);

/** A message from a ZMQ socket. `identities` are the routing frames before the delimiter. */
export interface ZmqMessage {
  readonly identities: readonly Uint8Array[];
  readonly message: JupyterMessage;
}

/**
 * Frames of a message for a ZMQ socket: identities, delimiter, HMAC-SHA256 under `key` (hex), the
 * four parts, buffers. With an empty key it is not signed. Nothing is copied.
 */
export function zmqFrames(
  message: JupyterMessage,
  key: string,
  identities: readonly Uint8Array[] = [],
): Uint8Array[] {
  const { header, parent, metadata, content, buffers } = message;
  const signature = key === '' ? EMPTY : Buffer.from(signatureOf(message, key), 'latin1');
  return [
    ...identities,
    DELIMITER,
    signature,
    header,
    parent,
    metadata,
    content,
    ...(buffers as readonly Uint8Array[]),
  ];
}

/** Hex HMAC-SHA256 over header, parent, metadata and content. */
export function signatureOf(message: JupyterMessage, key: string): string {
  return createHmac('sha256', key)
    .update(message.header)
    .update(message.parent)
    .update(message.metadata)
    .update(message.content)
    .digest('hex');
}

/**
 * Splits ZMQ frames into a message, without parsing or copying the parts. Undefined if the frames
 * are malformed or the signature is wrong; never throws. An empty `key` skips the signature check,
 * for sockets in a private directory.
 */
export function parseZmqFrames(frames: readonly Uint8Array[], key = ''): ZmqMessage | undefined {
  const at = frames.findIndex((frame) => isDelimiter(frame));
  if (at < 0 || frames.length < at + 6) return undefined;
  const message: JupyterMessage = {
    header: frames[at + 2]!,
    parent: frames[at + 3]!,
    metadata: frames[at + 4]!,
    content: frames[at + 5]!,
    buffers: frames.length > at + 6 ? frames.slice(at + 6) : [],
  };
  if (key !== '' && !isSignedBy(message, frames[at + 1]!, key)) return undefined;
  return { identities: frames.slice(0, at), message };
}

function isDelimiter(frame: Uint8Array): boolean {
  return frame.length === DELIMITER.length && DELIMITER.equals(frame);
}

function isSignedBy(message: JupyterMessage, signature: Uint8Array, key: string): boolean {
  const expected = Buffer.from(signatureOf(message, key), 'latin1');
  return signature.length === expected.length && timingSafeEqual(expected, signature);
}
