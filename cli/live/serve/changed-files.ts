import { unwatchFile, watchFile } from 'node:fs';
import type { Logger } from 'pino';
import type { Changeable } from '../../../live/gateway/gateway.ts';
import { type Arguments, textOf } from '../../arguments.ts';
import { describedOptions, describedTls } from '../options/system-options.ts';

const LOOK_MS = 5_000;

/**
 * Reads the certificate and the file of options again when they have changed, each without the
 * other. A change that is wrong is logged, and what was there before stays in use. Returns how to
 * end it.
 */
export function followFiles(
  given: Arguments,
  log: Logger,
  use: (now: Changeable) => void,
  lookMs = LOOK_MS,
): () => void {
  const follow = (what: string, flags: string[], read: () => Changeable): (() => void)[] => {
    const paths = flags.flatMap((name) => textOf(given, name) ?? []);
    const changed = (): void => {
      try {
        use(read());
        log.info({ paths }, `${what} read again`);
      } catch (error) {
        const why = (error as Error).message;
        log.error(
          { err: error },
          `a file has changed and cannot be used: what it said before counts (${why})`,
        );
      }
    };
    for (const path of paths) watchFile(path, { interval: lookMs, persistent: false }, changed);
    return paths.map((path) => () => unwatchFile(path, changed));
  };
  const ends = [
    ...follow('the certificate was', ['tls-cert', 'tls-key'], () => ({
      tls: describedTls(given)!,
      limits: {},
    })),
    ...follow('limits were', ['config'], () => ({ limits: describedOptions(given).limits })),
  ];
  return () => {
    for (const end of ends) end();
  };
}
