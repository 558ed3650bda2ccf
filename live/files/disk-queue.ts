import type { FileHandle } from 'node:fs/promises';
import pLimit from 'p-limit';

/**
 * Limits concurrent syncs of large files. Each blocks a libuv pool thread for seconds, and Raft's
 * writes need those threads too.
 */
export const diskQueue = pLimit(2);

/**
 * A large file is synced after this many written bytes. Otherwise syncing another file, such as the
 * Raft log, may wait for all unsynced data: 370 MB delayed other syncs by 300 ms.
 */
const MOST_UNSYNCED_BYTES = 4 << 20;

/** Returns a function that appends to `file`, and syncs every MOST_UNSYNCED_BYTES. */
export function inSteps(file: FileHandle): (piece: Uint8Array) => Promise<void> {
  let unsynced = 0;
  return async (piece) => {
    await file.writev([piece]);
    unsynced += piece.byteLength;
    if (unsynced < MOST_UNSYNCED_BYTES) return;
    unsynced = 0;
    await diskQueue(() => file.datasync());
  };
}
