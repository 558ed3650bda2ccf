import { unwatchFile, watchFile } from 'node:fs';
import type { Logger } from 'pino';
import type { Changeable } from '../../../live/gateway/index.ts';
import { describedOptions, describedTls } from '../options/system-options.ts';
import type { Settings } from '../settings/settings.ts';

const POLL_MS = 5_000;

/**
 * Watches the TLS certificate and the site file, and reloads each independently when it changes. An
 * invalid change is logged, and the previous values stay in use. `refused` holds a warning for
 * each reload that failed, until a later one succeeds. Returns a function that stops watching.
 */
export function followFiles(
  given: Settings,
  log: Logger,
  use: (now: Changeable) => void,
  refused: Map<string, string>,
  pollMs = POLL_MS,
): () => void {
  const follow = (
    what: string,
    files: (string | undefined)[],
    read: () => Changeable,
  ): (() => void)[] => {
    const paths = files.filter((path) => path !== undefined);
    const changed = (): void => {
      refused.delete(what);
      try {
        use(read());
        log.info({ paths }, `${what} read again`);
      } catch (error) {
        const why = (error as Error).message;
        refused.set(what, `the last reload of ${paths.join(' and ')} was refused: ${why}`);
        log.error(
          { err: error },
          `a file has changed and cannot be used: what it said before counts (${why})`,
        );
      }
    };
    for (const path of paths) watchFile(path, { interval: pollMs, persistent: false }, changed);
    return paths.map((path) => () => unwatchFile(path, changed));
  };
  const ends = [
    ...follow('the certificate was', [given['tls-cert'], given['tls-key']], () => ({
      tls: describedTls(given)!,
      limits: {},
    })),
    ...follow('limits were', [given.config], () => ({ limits: describedOptions(given).limits })),
  ];
  return () => {
    for (const end of ends) end();
  };
}
