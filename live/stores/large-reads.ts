import type { OnReadOpts, Socket } from 'node:net';

const READ_BYTES = 2 ** 20;
/**
 * Newest major version of Node on which sockets are known to share a read buffer safely. Raise it
 * once `large-reads.test.ts` passes on a newer version.
 */
const LAST_KNOWN_NODE = 24;

/**
 * Options for an `http.Agent` whose sockets all read into one large buffer. By default each read
 * allocates 64 KiB, and collecting that garbage costs more than hashing a download. Sharing is safe
 * because Node's HTTP parser copies what it keeps before the `data` event returns.
 */
export function largeReads(): { onread?: OnReadOpts } {
  if (Number.parseInt(process.versions.node, 10) > LAST_KNOWN_NODE) return {};
  const buffer = Buffer.alloc(READ_BYTES);
  function callback(this: Socket, bytes: number): boolean {
    this.emit('data', buffer.subarray(0, bytes));
    // Returning false would pause the socket. The HTTP client does that itself for a slow reader.
    return true;
  }
  return { onread: { buffer, callback } };
}
