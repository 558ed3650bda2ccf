import type { JupyterMessage } from './message.ts';

/** `packIntoOneBuffer` leaves a message unchanged if its JSON parts are larger than this. */
const MAX_BYTES = 32 * 1024;

/**
 * Copies a message's JSON parts into one buffer. Each part from a socket is a separate external
 * allocation, and keeping many of those is expensive for the garbage collector.
 */
export function packIntoOneBuffer(message: JupyterMessage): JupyterMessage {
  const { header, parent, metadata, content, buffers } = message;
  const bytes = header.length + parent.length + metadata.length + content.length;
  if (bytes > MAX_BYTES) return message;
  const whole = Buffer.allocUnsafe(bytes);
  let at = 0;
  const moved = (part: Uint8Array): Uint8Array => {
    whole.set(part, at);
    at += part.length;
    return whole.subarray(at - part.length, at);
  };
  return {
    header: moved(header),
    parent: moved(parent),
    metadata: moved(metadata),
    content: moved(content),
    buffers,
  };
}
