import { NbosError } from '../../../core/errors.ts';
import { hasTooManyValues, MAX_JSON_VALUES, parseObject } from './json-fields.ts';
import { splitJsonMembers } from './json-members.ts';
import { CHANNELS, type Channel, type JupyterMessage, type MessageHeader } from './message.ts';
import type { FramedMessage } from './websocket-v1.ts';

const WORD = 4;
const MAX_BUFFERS = 65_536;
const EMPTY = Buffer.from('{}');

/**
 * Encodes a message for a WebSocket without a subprotocol: a text frame with one JSON object, or,
 * with buffers, a binary frame of u32be count, that many u32be offsets, the JSON and the buffers.
 */
export function encodeLegacy(
  channel: Channel,
  message: JupyterMessage,
): { data: Buffer; binary: boolean } {
  const json = legacyJson(channel, message);
  if (message.buffers.length === 0) return { data: json, binary: false };
  return { data: withBuffers(json, message.buffers), binary: true };
}

/** Serializes a message as the JSON object of a text frame, without its binary buffers. */
export function legacyJson(channel: Channel, message: JupyterMessage): Buffer {
  const { msg_id = '', msg_type = '' } = requireHeader(message);
  const ids = `,"msg_id":${JSON.stringify(msg_id)},"msg_type":${JSON.stringify(msg_type)}`;
  return Buffer.concat([
    Buffer.from('{"header":'),
    orEmpty(message.header),
    Buffer.from(`${ids},"parent_header":`),
    orEmpty(message.parent),
    Buffer.from(',"metadata":'),
    orEmpty(message.metadata),
    Buffer.from(',"content":'),
    orEmpty(message.content),
    Buffer.from(`,"buffers":[],"channel":"${channel}"}`),
  ]);
}

/** Parses a message's header. @throws NbosError message-invalid if it is not a JSON object */
export function requireHeader({ header }: JupyterMessage): MessageHeader {
  const parsed = parseObject(header);
  if (parsed !== undefined) return parsed as MessageHeader;
  throw invalid('has a header that is not a JSON object');
}

function orEmpty(part: Uint8Array): Uint8Array {
  return part.length === 0 ? EMPTY : part;
}

function withBuffers(json: Buffer, buffers: readonly Uint8Array[]): Buffer {
  const count = buffers.length + 1;
  const parts = [json, ...buffers];
  const start = WORD * (1 + count);
  const frame = Buffer.allocUnsafe(parts.reduce((sum, { length }) => sum + length, start));
  let word = frame.writeUInt32BE(count, 0);
  let at = start;
  for (const part of parts) {
    word = frame.writeUInt32BE(at, word);
    frame.set(part, at);
    at += part.length;
  }
  return frame;
}

/**
 * Decodes a frame, preserving the exact text of the JSON parts. Jupyter Server forwards a browser's
 * binary messages as text frames; those begin with a zero byte, unlike JSON.
 * @throws NbosError message-invalid
 */
export function decodeLegacy(data: Buffer, binary: boolean): FramedMessage {
  if (!binary && data[0] !== 0) return fromJson(data, []);
  const parts = partsOf(data);
  return fromJson(parts[0]!, parts.slice(1));
}

function fromJson(json: Buffer, buffers: readonly Uint8Array[]): FramedMessage {
  if (hasTooManyValues(json)) throw invalid(`has more than ${MAX_JSON_VALUES} values`);
  const members = splitJsonMembers(json.toString());
  const named = members.get('channel') ?? '"shell"';
  const channel = CHANNELS.find((each) => `"${each}"` === named);
  if (channel === undefined) throw invalid(`names the unknown channel ${named.slice(0, 40)}`);
  const part = (name: string, needed: boolean): Buffer => {
    const text = members.get(name);
    if (text === undefined || text === 'null') {
      if (needed) throw invalid(`has no ${name}`);
      return EMPTY;
    }
    if (!text.startsWith('{')) throw invalid(`has a ${name} that is not an object`);
    return Buffer.from(text);
  };
  const message = {
    header: part('header', true),
    parent: part('parent_header', false),
    metadata: part('metadata', false),
    content: part('content', false),
    buffers,
  };
  return { channel, message };
}

function partsOf(data: Buffer): Buffer[] {
  if (data.length < WORD) throw invalid('is shorter than its count of parts');
  const count = data.readUInt32BE(0);
  if (count < 1 || count > MAX_BUFFERS + 1) throw invalid(`has ${count} parts`);
  const start = WORD * (1 + count);
  if (start > data.length) throw invalid(`ends before its ${count} offsets do`);
  const parts: Buffer[] = [];
  for (let at = 0; at < count; at++) {
    const from = data.readUInt32BE(WORD * (1 + at));
    const to = at + 1 < count ? data.readUInt32BE(WORD * (2 + at)) : data.length;
    if (from < start || from > to || to > data.length)
      throw invalid(`has a part from ${from} to ${to} of ${data.length} bytes`);
    parts.push(data.subarray(from, to));
  }
  return parts;
}

function invalid(what: string): NbosError {
  return new NbosError(
    'message-invalid',
    `a WebSocket message that ${what}`,
    'Send one JSON object with header, parent_header, metadata, content and channel.',
  );
}
