import { type FSWatcher, watch } from 'node:fs';
import { lstat } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';

/** Linux does not report what other machines write to a network file system. */
const CHECK_MS = 2_000;
/** After so many checks, the caller resolves the path and checks its permissions again. */
const MAX_CHECKS = 15;

/**
 * Waits until a file's stamp differs from `known`, for at most half a minute, and returns it.
 * The stamp changes when the file is written or replaced, and is '' if the file is missing.
 */
export async function nextFileStamp(path: string, known: string | undefined): Promise<string> {
  const changed = new AbortController();
  // Watch before the first check, so that no change falls in between.
  const watcher = known ? tryToWatch(path, () => changed.abort()) : undefined;
  try {
    let stamp = await stampOf(path);
    for (let left = MAX_CHECKS; left > 0 && stamp === known; left--) {
      await sleep(CHECK_MS, undefined, { signal: changed.signal, ref: false }).catch(() => {});
      stamp = await stampOf(path);
      if (changed.signal.aborted) break;
    }
    return stamp;
  } finally {
    watcher?.close();
  }
}

/** Undefined if the file is gone, or the account has used up its inotify watches. */
function tryToWatch(path: string, onChange: () => void): FSWatcher | undefined {
  try {
    return watch(path, { persistent: false }, onChange).on('error', onChange);
  } catch {
    return undefined;
  }
}

async function stampOf(path: string): Promise<string> {
  const found = await lstat(path).catch(() => undefined);
  return found ? `${found.ino} ${found.size} ${found.mtimeMs} ${found.ctimeMs}` : '';
}
