import type { Channel, JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { buildStreamNote } from '../../../protocol/jupyter/user-notes.ts';
import {
  decodeLegacy,
  encodeLegacy,
  legacyJson,
  requireHeader,
} from '../../../protocol/jupyter/websocket-legacy.ts';
import { decodeV1, encodeV1, type FramedMessage } from '../../../protocol/jupyter/websocket-v1.ts';
import { BINARY_DROPPED_TEXT, DroppedBinaryNotes } from './dropped-binary-notes.ts';

/** The payload of a WebSocket frame, and whether it is sent as binary or as text. */
export interface Frame {
  data: Buffer;
  binary: boolean;
}

/** Encodes and decodes one client's Jupyter messages as WebSocket frames. */
export interface MessageFrameCodec {
  readonly name: 'v1' | 'legacy' | 'text';
  /** Encodes a message as one frame, plus a second if the user must be warned of dropped data. */
  encode(channel: Channel, message: JupyterMessage): Frame[];
  /** @throws NbosError message-invalid */
  decode(data: Buffer, binary: boolean): FramedMessage;
}

const V1: MessageFrameCodec = {
  name: 'v1',
  encode: (channel, message) => [{ data: encodeV1(channel, message), binary: true }],
  decode: decodeV1,
};

const LEGACY: MessageFrameCodec = {
  name: 'legacy',
  encode: (channel, message) => [encodeLegacy(channel, message)],
  decode: decodeLegacy,
};

/**
 * Chooses a client's framing. A Jupyter server in gateway mode is a Tornado client without a
 * subprotocol: a binary frame hangs it, and a frame above `maxBytes` makes it disconnect. Its
 * Python kernel client (nbclient over a gateway) sends no user agent, and exits on a binary frame.
 */
export function framingFor(
  subprotocol: boolean,
  userAgent: string,
  maxBytes: number,
): MessageFrameCodec {
  const tornado = /\btornado\b/i.test(userAgent);
  if (subprotocol) return tornado ? bounded(V1, maxBytes) : V1;
  if (tornado) return textOnly(maxBytes);
  return userAgent === '' ? textOnly(Number.POSITIVE_INFINITY) : LEGACY;
}

/** Replaces messages larger than `maxBytes` with a note or an error. */
function bounded(framing: MessageFrameCodec, maxBytes: number): MessageFrameCodec {
  return {
    ...framing,
    encode(channel, message) {
      const frames = framing.encode(channel, message);
      const bytes = frames[0]!.data.length;
      if (bytes <= maxBytes) return frames;
      return framing.encode(channel, tooLarge(channel, message, bytes, maxBytes));
    },
  };
}

function textOnly(maxBytes: number): MessageFrameCodec {
  const notes = new DroppedBinaryNotes();
  const text: MessageFrameCodec = {
    name: 'text',
    encode: (channel, message) => [{ data: legacyJson(channel, message), binary: false }],
    decode: decodeLegacy,
  };
  const { encode } = bounded(text, maxBytes);
  return {
    ...text,
    encode(channel, message) {
      const frames = encode(channel, message);
      const parent = notes.parentFor(message);
      if (parent === undefined) return frames;
      return [...frames, ...encode('iopub', note({ ...message, parent }, BINARY_DROPPED_TEXT))];
    },
  };
}

/** The replacement for a message that is too large for the client. */
function tooLarge(
  channel: Channel,
  message: JupyterMessage,
  bytes: number,
  maxBytes: number,
): JupyterMessage {
  const mib = (value: number): string => (value / 2 ** 20).toFixed(1);
  const { msg_type } = requireHeader(message);
  const why =
    `A ${msg_type} message of ${mib(bytes)} MiB was left out: this client takes ` +
    `${mib(maxBytes)} MiB at most.`;
  if (channel === 'iopub')
    return note(
      message,
      `${why} "nbos output KERNEL --into FILE.ipynb" writes it into a notebook.`,
    );
  const content = { status: 'error', ename: 'MessageTooLarge', evalue: why, traceback: [why] };
  return { ...message, content: Buffer.from(JSON.stringify(content)), buffers: [] };
}

/** A line on stderr, under the same request as `message`. */
function note(message: JupyterMessage, text: string): JupyterMessage {
  return buildStreamNote('output-lost', text, message.parent, requireHeader(message).session);
}
