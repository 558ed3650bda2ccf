import type { ChildProcess } from 'node:child_process';
import { unwatchFile, watchFile } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from 'pino';
import { NbosError } from '../../core/errors.ts';
import type { ChangeableSettings } from '../gateway/index.ts';
import { forkSiblingModule } from '../protocol/grants/child-as-account.ts';
import { readGivenOptions, readTlsFiles } from '../site/resolve-cluster-settings.ts';
import type { Settings } from '../site/settings.ts';
import type { CertificateReadResult, CertificateWatchRequest } from './certificate-watcher.ts';

const POLL_MS = 5_000;

/** Starts the process that reads the certificate as root. Call before the gateway drops root. */
export function startCertificateWatcher(given: Settings): ChildProcess | undefined {
  const { 'tls-cert': cert, 'tls-key': key } = given;
  if (cert === undefined || key === undefined) return undefined;
  const child = forkSiblingModule(import.meta.url, 'certificate-watcher', [
    'ignore',
    'ignore',
    'inherit',
    'ipc',
  ]);
  child.send({ cert, key, pollMs: POLL_MS } satisfies CertificateWatchRequest);
  child.unref();
  child.channel?.unref();
  return child;
}

/**
 * Watches the TLS certificate and the site file, and reloads each independently when it changes. An
 * invalid change is logged, and the previous values stay in use. `refused` holds a warning for
 * each reload that failed, until a later one succeeds. With a `watcher`, that process reads the
 * certificate. Returns a function that stops watching.
 */
export function watchConfigFiles(
  given: Settings,
  log: Logger,
  use: (now: ChangeableSettings) => void,
  refused: Map<string, string>,
  pollMs = POLL_MS,
  watcher?: ChildProcess,
): () => void {
  const reload = (what: string, paths: string[], read: () => ChangeableSettings): void => {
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
  const follow = (
    what: string,
    paths: string[],
    read: () => ChangeableSettings,
  ): (() => void)[] => {
    const changed = (): void => reload(what, paths, read);
    for (const path of paths) watchFile(path, { interval: pollMs, persistent: false }, changed);
    return paths.map((path) => () => unwatchFile(path, changed));
  };
  const tlsFiles = [given['tls-cert'], given['tls-key']].filter((path) => path !== undefined);
  let last: CertificateReadResult | undefined;
  const take = (reading: CertificateReadResult): void => {
    if (isDeepStrictEqual(reading, last)) return;
    last = reading;
    reload('the certificate was', tlsFiles, () => {
      if ('failure' in reading) throw new NbosError('config-bad-value', reading.failure);
      return { ...reading, limits: {} };
    });
  };
  watcher?.on('message', take);
  watcher?.on('exit', () => take({ failure: 'their reader has ended; restart the gateway' }));
  const ends = [
    ...follow('the certificate was', watcher ? [] : tlsFiles, () => ({
      tls: readTlsFiles(given)!,
      limits: {},
    })),
    ...follow('limits were', [given.config ?? []].flat(), () => ({
      limits: readGivenOptions(given).limits,
    })),
  ];
  return () => {
    watcher?.off('message', take);
    for (const end of ends) end();
  };
}
