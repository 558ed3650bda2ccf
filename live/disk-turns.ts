import type { FileHandle } from 'node:fs/promises';
import pLimit from 'p-limit';

/**
 * Syncs of large files take a thread of the pool for seconds, and Raft's writes need one too: so
 * few of them run at a time in a process.
 */
export const inDiskTurn = pLimit(2);

/**
 * Bytes of a large file that may wait in memory for the disk. A sync of any other file, such as
 * Raft's log, can take as long as writing all that waits: 370 MB held others up for 300 ms.
 */
const MOST_UNSYNCED_BYTES = 4 << 20;

/** Writes pieces one after the other to `file`, and syncs whenever much has come. */
export function inSteps(file: FileHandle): (piece: Uint8Array) => Promise<void> {
  let unsynced = 0;
  return async (piece) => {
    await file.writev([piece]);
    unsynced += piece.byteLength;
    if (unsynced < MOST_UNSYNCED_BYTES) return;
    unsynced = 0;
    await inDiskTurn(() => file.datasync());
  };
}
