import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { createSecureContext } from 'node:tls';

/**
 * A child process that stays root to read the gateway's certificate, which certbot keeps in a
 * directory that only root may enter. The child accepts a single `CertificateWatchRequest`, which
 * the gateway sends before dropping root.
 */

export interface CertificateWatchRequest {
  cert: string;
  key: string;
  pollMs: number;
}

/** The content of the two files, or why they cannot be used. */
export type CertificateReadResult = { tls: { cert: string; key: string } } | { failure: string };

async function read(paths: CertificateWatchRequest): Promise<CertificateReadResult> {
  try {
    const tls = {
      cert: await readFile(paths.cert, 'utf8'),
      key: await readFile(paths.key, 'utf8'),
    };
    if (tls.cert === '' || tls.key === '') return { failure: 'one of the files is empty' };
    // Check that the files are a certificate and its key, so that a symlink cannot leak other
    // root-only files to the gateway.
    createSecureContext(tls);
    return { tls };
  } catch (error) {
    return { failure: (error as Error).message };
  }
}

// Exit only with the gateway, which may keep serving after a signal to the process group.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => {});
process.on('disconnect', () => process.exit(0));
process.once('message', async (order: CertificateWatchRequest) => {
  for (; ; await sleep(order.pollMs)) process.send!(await read(order));
});
