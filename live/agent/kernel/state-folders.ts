import { randomUUID } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { StateFolders } from './place.ts';
import { removeTree } from './remove-tree.ts';

/**
 * A process of this user reads the host's blobs themselves. Its spool lies beside them: renaming
 * works within one file system only, and a cleaner of /tmp may remove the directory of its sockets.
 */
export async function ownFolders(blobs: string): Promise<StateFolders> {
  const home = join(dirname(blobs), '..', 'spool', randomUUID());
  const spool = join(home, 'spool');
  await mkdir(spool, { recursive: true, mode: 0o700 });
  return {
    ...{ home, spool, shown: blobs },
    show: async () => {},
    refresh: async () => {},
    remove: () => removeTree(home),
  };
}
