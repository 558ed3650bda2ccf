import { randomUUID } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { retryWithDiskBallast } from '../../../../util/files/disk-ballast.ts';
import type { StateExchangeFolders } from '../launcher.ts';
import { removeTree } from '../remove-folder-tree.ts';

/**
 * Creates the state exchange directories for a kernel that runs as the agent's user, and so reads
 * the host's blobs directly. The kernel writes new blobs next to the host's: moving them needs one
 * file system, and a /tmp cleaner may delete the socket directory.
 */
export async function createStateFolders(blobs: string): Promise<StateExchangeFolders> {
  const home = join(dirname(blobs), '..', 'spool', randomUUID());
  const spool = join(home, 'spool');
  await retryWithDiskBallast(spool, () => mkdir(spool, { recursive: true, mode: 0o700 }));
  return {
    home,
    spool,
    shown: blobs,
    show: async () => {},
    refresh: async () => {},
    tidy: async () => {},
    remove: () => removeTree(home),
  };
}
