import { type StatsFs, statfsSync } from 'node:fs';

// How much disk a save may take. The Python helper's room.py has the same rule.

/** The disk space that saved variables always leave to the logs. */
export const MIN_FREE_BYTES_FOR_LOGS = 8 * 2 ** 20;
/** Saving leaves users this share of the disk, up to a limit. */
const USERS_DISK_SHARE = 1 / 3;
const MAX_USERS_DISK_BYTES = 10 * 2 ** 30;
/** On a fuller disk, one save may still take this share of the free space. */
const SMALL_SAVE_SHARE = 1 / 20;

/** The bytes that one save may write to the directory's disk; undefined if it reports no size. */
export function maxSaveBytesIn(folder: string): number | undefined {
  const disk = diskOf(folder);
  return disk?.blocks ? maxSaveBytesOfDisk(disk) : undefined;
}

export function maxSaveBytesOfDisk(disk: Pick<StatsFs, 'blocks' | 'bavail' | 'bsize'>): number {
  const free = disk.bavail * disk.bsize;
  const forUsers = Math.min(disk.blocks * disk.bsize * USERS_DISK_SHARE, MAX_USERS_DISK_BYTES);
  return Math.floor(
    Math.max(0, free - forUsers, (free - MIN_FREE_BYTES_FOR_LOGS) * SMALL_SAVE_SHARE),
  );
}

function diskOf(folder: string): StatsFs | undefined {
  try {
    return statfsSync(folder);
  } catch {
    // The write that follows reports the problem.
    return undefined;
  }
}
