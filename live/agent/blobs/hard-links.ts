import { rm } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import pLimit from 'p-limit';
import type { BlobFiles } from './files.ts';
import { verifiedBlobSize } from './hash-cache.ts';

const AT_ONCE = 8;

/**
 * Hard-links blobs from the `folder` of another host on this machine. Nothing is copied, processes
 * that map a blob share its memory, and its hash is checked once per machine. Resolves with the
 * hashes that could not be linked; `far` means that none of the files was reachable.
 */
export async function hardLinkBlobs(
  files: BlobFiles,
  kernel: string,
  hashes: readonly string[],
  folder: string,
): Promise<{ missing: string[]; far: boolean }> {
  if (!isAbsolute(folder)) return { missing: [...hashes], far: true };
  const missing: string[] = [];
  let far = true;
  const taken: { hash: string; path: string; bytes: number }[] = [];
  await pLimit(AT_ONCE).map(hashes, async (hash) => {
    const path = await files.linkPart(kernel, hash, join(folder, hash));
    if (path !== undefined) far = false;
    const bytes = path === undefined ? undefined : await verifiedBlobSize(path, hash);
    if (path !== undefined && bytes !== undefined) taken.push({ hash, path, bytes });
    else {
      missing.push(hash);
      if (path !== undefined) await rm(path, { force: true });
    }
  });
  if (taken.length > 0) await files.keepLinked(kernel, taken);
  return { missing, far };
}
