import type { Logger } from 'pino';
import { type BlobFiles, toDiskWriteError } from './files.ts';

/** Read access to the external store, from which a blob is fetched if no host has it any more. */
export interface ExternalBlobSource {
  readonly name: string;
  /** Streams and verifies a blob. False if it is missing; rejects if it cannot be read. */
  readBlob(
    kernel: string,
    blob: { hash: string; bytes: number },
    take: (piece: Uint8Array) => Promise<void>,
  ): Promise<boolean>;
}

/** Fetches a blob from the store. False if it is missing or the fetch fails; errors are logged. */
export async function tryDownloadBlobFromStore(
  files: BlobFiles,
  store: ExternalBlobSource | undefined,
  kernel: string,
  blob: { hash: string; bytes: number },
  log: Logger,
): Promise<boolean> {
  if (store === undefined) return false;
  const { hash } = blob;
  try {
    if (!(await downloadBlobFromStore(files, store, kernel, blob))) return false;
    log.info({ kernel, ...blob }, 'a blob came back from the store');
    return true;
  } catch (error) {
    log.warn({ err: error, kernel, hash }, 'a blob did not come back from the store');
    return false;
  }
}

/**
 * Downloads a blob from the store to this host. Returns false if the store lacks the blob, and
 * rejects if the store or the disk fails.
 */
export async function downloadBlobFromStore(
  files: BlobFiles,
  store: ExternalBlobSource,
  kernel: string,
  blob: { hash: string; bytes: number },
): Promise<boolean> {
  const { hash, bytes } = blob;
  const part = await files.createPart(kernel, hash);
  try {
    const found = await store.readBlob(kernel, blob, async (piece) => {
      await part.write(piece).catch((error: Error) => {
        throw toDiskWriteError(error.message, part.path);
      });
    });
    if (found) await files.keep(kernel, hash, part, bytes);
    else await files.discard(part);
    return found;
  } catch (error) {
    await files.discard(part);
    throw error;
  }
}
