import type { FileHandle } from 'node:fs/promises';
import pLimit from 'p-limit';

/**
 * Limits concurrent syncs of large files. Each blocks a libuv pool thread for seconds, and Raft's
 * writes need those threads too.
 */
export const largeFileSyncLimiter = pLimit(2);

/**
 * A large file is synced after this many written bytes. Otherwise syncing another file, such as the
 * Raft log, may wait for all unsynced data: 370 MB delayed other syncs by 300 ms.
 */
const MAX_UNSYNCED_BYTES = 4 << 20;

/** A piece that consists of such blocks becomes a hole in its file. */
const ZEROS = Buffer.alloc(64 << 10);

function isAllZeros(piece: Uint8Array): boolean {
  for (let at = 0; at < piece.length; at += ZEROS.length) {
    const block = piece.subarray(at, at + ZEROS.length);
    if (!ZEROS.subarray(0, block.length).equals(block)) return false;
  }
  return true;
}

/** Returns a function that appends to the new `file`, and syncs every MAX_UNSYNCED_BYTES. */
export function appenderWithPeriodicSync(file: FileHandle): (piece: Uint8Array) => Promise<void> {
  let size = 0;
  let unsynced = 0;
  return async (piece) => {
    const start = size;
    size += piece.length;
    if (isAllZeros(piece)) return file.truncate(size);
    // A disk that is nearly full takes a part of the piece, and refuses only the next write.
    for (let at = 0; at < piece.length;)
      at += (await file.writev([piece.subarray(at)], start + at)).bytesWritten;
    unsynced += piece.length;
    if (unsynced < MAX_UNSYNCED_BYTES) return;
    unsynced = 0;
    await largeFileSyncLimiter(() => file.datasync());
  };
}
