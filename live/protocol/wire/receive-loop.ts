/** The subset of pino's logger that is needed here. */
interface Log {
  warn(fields: object, message: string): void;
}

/** How long to handle messages before yielding to the event loop. */
const SLICE_MS = 2;
/**
 * Longest time that a link handles messages without yielding. A link carries all kernels' messages,
 * so it may read for as long as the rest of the event loop took, up to this limit. With less time,
 * a busy agent would send more than it reads, and never catch up.
 */
export const LINK_SLICE_MS = 50;
const AGAIN_MS = 100;

/**
 * Passes each message of a socket to `take` until the socket is closed. Errors from `take` are
 * logged and a failed read is retried, so one bad message cannot cut off other senders.
 */
export async function runReceiveLoop(
  socket: AsyncIterable<Buffer[]>,
  take: (frames: Buffer[]) => void,
  log: Log,
  closed: () => boolean,
  maxSliceMs = SLICE_MS,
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
        sliceMs = Math.min(maxSliceMs, Math.max(SLICE_MS, since - pausedAt));
      }
      // The iteration ends only when the socket is closed.
      return;
    } catch (error) {
      if (closed()) return;
      log.warn({ err: error }, 'a socket could not be read, tried again');
      await new Promise((resolve) => setTimeout(resolve, AGAIN_MS));
    }
}
