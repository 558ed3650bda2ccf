import { readFileSync } from 'node:fs';
import { tryOrDefault } from './process-tree.ts';

/** The memory that ending these processes would free, in MB. Undefined if none can be read. */
export function residentMb(pids: readonly number[]): number | undefined {
  let kb = 0;
  for (const pid of pids) {
    const status = tryOrDefault(() => readFileSync(`/proc/${pid}/status`, 'utf8'), '');
    // Mapped files do not count, because Linux reclaims their pages by itself.
    for (const [, size] of status.matchAll(/^Rss(?:Anon|Shmem):\s+(\d+)/gm)) kb += Number(size);
  }
  return kb === 0 ? undefined : Math.ceil(kb / 1024);
}
