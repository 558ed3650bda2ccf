/** Channels of a kernel that carry messages. */
export type Channel = 'shell' | 'control' | 'stdin' | 'iopub';
export const CHANNELS: readonly Channel[] = ['shell', 'control', 'stdin', 'iopub'];

/**
 * A Jupyter message in transit. Each part is unparsed UTF-8 JSON, so that the gateway and agents
 * can forward it without parsing. `buffers` are the binary parts.
 */
export interface JupyterMessage {
  readonly header: Uint8Array;
  readonly parent: Uint8Array;
  readonly metadata: Uint8Array;
  readonly content: Uint8Array;
  readonly buffers: readonly Uint8Array[];
}

/**
 * Estimated memory overhead of each binary buffer of a message. It counts toward the message's
 * size, because a message may have thousands of empty buffers.
 */
export const BUFFER_OVERHEAD_BYTES = 200;

/** Total bytes of all parts, including the overhead of buffers. */
export function messageBytes({
  header,
  parent,
  metadata,
  content,
  buffers,
}: JupyterMessage): number {
  const parts = header.length + parent.length + metadata.length + content.length;
  return buffers.reduce((sum, buffer) => sum + buffer.length + BUFFER_OVERHEAD_BYTES, parts);
}

/** The fields of a header that we read; others pass through. */
export interface MessageHeader {
  msg_id: string;
  msg_type: string;
  session: string;
  username: string;
  date: string;
  version: string;
  [field: string]: unknown;
}
