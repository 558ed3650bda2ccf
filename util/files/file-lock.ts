import type { FileHandle } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { tryLock } from 'fs-native-extensions';
import { NbosError } from '../../core/errors.ts';

const MAX_WAIT_MS = 60_000;
const POLL_MS = 15;
/** The errors of a file system without locks, such as Lustre with `noflock`. libuv lacks ENOLCK. */
const NO_LOCKS = /^(ENOSYS|ENOTSUP|EINVAL|Unknown system error -37)$/;

/**
 * Takes the operating system's lock on an open file. The lock holds against other processes,
 * containers and NFS clients, and ends when the handle is closed or the process is killed.
 * @throws NbosError data-locked
 */
export async function lockFile(file: FileHandle, name: string, kind: 'read' | 'write') {
  const deadline = performance.now() + MAX_WAIT_MS;
  try {
    while (!tryLock(file.fd, { shared: kind === 'read' })) {
      if (performance.now() > deadline)
        throw new NbosError(
          'data-locked',
          `another program has kept ${name} locked for ${MAX_WAIT_MS / 1000} s`,
          'End that program, such as a suspended nbos exec.',
        );
      await sleep(POLL_MS);
    }
  } catch (error) {
    if (!NO_LOCKS.test(String((error as NodeJS.ErrnoException).code))) throw error;
  }
}
