import { rm } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import pLimit from 'p-limit';
import { checkedSize } from './checked.ts';
import type { BlobFiles } from './files.ts';

const AT_ONCE = 8;

/**
 * Takes blobs that another host of this machine has in `folder`, by a second name for each file:
 * no byte is copied, and processes that map one share its memory. Each is checked once a machine.
 * Resolves with those that it could not take; `far` when none of the files could be reached.
 */
export async function adopt(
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
    const bytes = path === undefined ? undefined : await checkedSize(path, hash);
    if (path !== undefined && bytes !== undefined) taken.push({ hash, path, bytes });
    else {
      missing.push(hash);
      if (path !== undefined) await rm(path, { force: true });
    }
  });
  if (taken.length > 0) await files.keepLinked(kernel, taken);
  return { missing, far };
}
