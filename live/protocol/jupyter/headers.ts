import { randomUUID } from 'node:crypto';
import type { JupyterMessage, MessageHeader } from './message.ts';

/** Version of the messaging protocol that our own headers name. */
const PROTOCOL_VERSION = '5.4';

const EMPTY = encodeUtf8('{}');

/** Creates a header. `session` distinguishes our messages from those of clients. */
export function newHeader(type: string, session: string, username = 'nbos'): MessageHeader {
  return {
    msg_id: randomUUID(),
    msg_type: type,
    session,
    username,
    date: new Date().toISOString(),
    version: PROTOCOL_VERSION,
  };
}

export interface MessageParts {
  header: MessageHeader;
  /** header of the message that this one answers, as JSON bytes or as an object */
  parent?: Uint8Array | object;
  metadata?: object;
  content?: object;
  buffers?: readonly Uint8Array[];
}

/** Builds a message. Missing parts default to `{}`. */
export function buildMessage(parts: MessageParts): JupyterMessage {
  return {
    header: encodeUtf8(JSON.stringify(parts.header)),
    parent: parts.parent instanceof Uint8Array ? parts.parent : jsonBytes(parts.parent),
    metadata: jsonBytes(parts.metadata),
    content: jsonBytes(parts.content),
    buffers: parts.buffers ?? [],
  };
}

function jsonBytes(value: object | undefined): Uint8Array {
  return value === undefined ? EMPTY : encodeUtf8(JSON.stringify(value));
}

export function encodeUtf8(text: string): Uint8Array {
  return Buffer.from(text, 'utf8');
}

export function decodeUtf8(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('utf8');
}
