/** A timer that fires this much too late shows that the process was stopped or swapped out. */
const STALL_MS = 1_000;
const MAX_EXTENSIONS = 3;

/**
 * Like `setTimeout`, but starts over if this process was stalled when the time ran out. After a
 * stall Node runs timers before it reads sockets, so an answer that came in time would look late.
 */
export function setStallAwareTimeout(onTimeout: () => void, ms: number): NodeJS.Timeout {
  let [from, extensions] = [performance.now(), 0];
  const timer = setTimeout(() => {
    const wasStalled = performance.now() - from > ms + STALL_MS;
    from = performance.now();
    if (wasStalled && extensions++ < MAX_EXTENSIONS) timer.refresh();
    else onTimeout();
  }, ms);
  return timer;
}
