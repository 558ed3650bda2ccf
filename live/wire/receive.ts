/** Where it is said what went wrong; pino fits. */
interface Log {
  warn(fields: object, message: string): void;
}

/** ms of handling messages without a break; then others on the loop get their turn. */
const SLICE_MS = 2;
/**
 * A link carries the messages of all kernels, so it may read for as long as the rest of the loop
 * took, up to this limit. With less, a busy agent sends more than it reads and never catches up.
 */
export const LINK_SLICE_MS = 50;
const AGAIN_MS = 100;

/**
 * Hands each message of a socket to `take` until the socket is closed. A message that `take` throws
 * on is logged and passed over, and a socket that fails is read again: whoever else speaks over it
 * must be heard.
 */
export async function receiveAll(
  socket: AsyncIterable<Buffer[]>,
  take: (frames: Buffer[]) => void,
  log: Log,
  closed: () => boolean,
  mostSliceMs = SLICE_MS,
): Promise<void> {
  let since = performance.now();
  let sliceMs = SLICE_MS;
  while (!closed())
    try {
      for await (const frames of socket) {
        try {
          take(frames);
        } catch (error) {
          log.warn({ err: error }, 'a message could not be handled');
        }
        const pausedAt = performance.now();
        if (pausedAt - since < sliceMs) continue;
        await new Promise(setImmediate);
        since = performance.now();
        sliceMs = Math.min(mostSliceMs, Math.max(SLICE_MS, since - pausedAt));
      }
      // Ends by itself only when the socket is closed.
      return;
    } catch (error) {
      if (closed()) return;
      log.warn({ err: error }, 'a socket could not be read, tried again');
      await new Promise((resolve) => setTimeout(resolve, AGAIN_MS));
    }
}
