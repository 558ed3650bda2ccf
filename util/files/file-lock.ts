import type { FileHandle } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../core/errors.ts';
import { tryLockInThread } from './lock-threads.ts';

const MAX_WAIT_MS = 60_000;
const POLL_MS = 15;

/**
 * Takes the operating system's lock on an open file. The lock holds against other processes,
 * containers and NFS clients, and ends when the handle is closed or the process is killed. Takes
 * none on a file system that has no locks, or whose lock service does not answer.
 * @throws NbosError data-locked
 */
export async function lockFile(file: FileHandle, name: string, kind: 'read' | 'write') {
  const deadline = performance.now() + MAX_WAIT_MS;
  const { dev } = await file.stat();
  while ((await tryLockInThread(dev, file.fd, kind === 'write')) === 'taken') {
    if (performance.now() > deadline)
      throw new NbosError(
        'data-locked',
        `another program has kept ${name} locked for ${MAX_WAIT_MS / 1000} s`,
        'End that program, such as a suspended nbos exec.',
      );
    await sleep(POLL_MS);
  }
}
