import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';

/** Messages whose JSON parts exceed this size are stored as they are, not as one string. */
const MAX_BYTES = 32 * 1024;

/**
 * A message stored compactly for long retention. Its text parts form one heap string: separate
 * Buffers have more overhead, and each keeps alive the larger allocation that it is a slice of.
 */
export type PackedMessage = JupyterMessage | PackedText;

interface PackedText {
  /** header, parent, metadata and content in latin1, one character per byte */
  readonly text: string;
  /** offsets in `text` at which the message's header, parent header and metadata end */
  readonly ends: readonly [number, number, number];
  readonly buffers: readonly Uint8Array[];
}

/** Converts a message to the compact form in which replay buffers keep it. */
export function packMessage(message: JupyterMessage): PackedMessage {
  const { header, parent, metadata, content, buffers } = message;
  const [first, second] = [header.length, header.length + parent.length];
  const third = second + metadata.length;
  if (third + content.length > MAX_BYTES) return message;
  const text = Buffer.concat([header, parent, metadata, content]).toString('latin1');
  return { text, ends: [first, second, third], buffers };
}

export function unpackMessage(packed: PackedMessage): JupyterMessage {
  if (!('text' in packed)) return packed;
  const { text, ends, buffers } = packed;
  const whole = Buffer.from(text, 'latin1');
  return {
    header: whole.subarray(0, ends[0]),
    parent: whole.subarray(ends[0], ends[1]),
    metadata: whole.subarray(ends[1], ends[2]),
    content: whole.subarray(ends[2]),
    buffers,
  };
}
