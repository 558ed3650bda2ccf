import { interruptController } from '../../util/async/ctrl-c-controller.ts';

/** Resolves on Ctrl-C, SIGTERM or the close of the terminal. Only a second Ctrl-C exits at once. */
export function waitForInterrupt(): Promise<void> {
  // A stop can bring several signals: from the terminal and a parent, or from Docker and systemd.
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    // Without any listener, even for a moment, the signal would kill the process.
    const others = process.listeners(name);
    process.on(name, () => interruptController.abort());
    for (const listener of others) process.off(name, listener);
    // Signals that are sent together arrive in any order, so the first Ctrl-C may come last.
    if (name === 'SIGINT')
      process.once(name, () => {
        for (const listener of others) process.on(name, listener);
      });
  }
  // Writes to a closed terminal fail.
  for (const stream of [process.stdout, process.stderr])
    stream.removeAllListeners('error').on('error', () => undefined);
  const { signal } = interruptController;
  return new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener('abort', () => resolve(), { once: true });
    // Keep the event loop alive, in case nothing else does.
    const alive = setInterval(() => undefined, 1 << 30);
    signal.addEventListener('abort', () => clearInterval(alive), { once: true });
  });
}
