import { once } from 'node:events';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import 'fs-native-extensions';
import { KeyedQueue } from '../async/keyed-queue.ts';

/**
 * Tries file locks in one thread for each file system. On NFS even a lock that does not wait is a
 * network call, which hangs without a lock service. It would block the event loop, and four such
 * calls would block all other file operations in libuv's pool.
 */

export type LockAttempt = 'locked' | 'taken' | 'unavailable';

/**
 * How many waits of STEP_MS a thread gets to lock a file. With a single timeout, a pause of this
 * whole process would make a working file system look as if its locks hung.
 */
const MAX_ANSWER_STEPS = 50;
const STEP_MS = 100;
const IDLE_MS = 60_000;
/** The errors of a file system without locks, such as Lustre with `noflock`. libuv lacks ENOLCK. */
const NO_LOCKS = /^(ENOSYS|ENOTSUP|EINVAL|Unknown system error -37)$/;
/** A thread opens the loaded add-on, because a process that has dropped root may not find it. */
const ADDON = Object.keys(createRequire(import.meta.url).cache).find((path) =>
  path.endsWith('fs-native-extensions.node'),
);
const SOURCE = `
const { parentPort, workerData } = process.getBuiltinModule('node:worker_threads');
const addon = { exports: {} };
process.dlopen(addon, workerData);
parentPort.on('message', ({ fd, isExclusive }) => {
  try {
    addon.exports.tryLock(fd, 0, 0, isExclusive);
    parentPort.postMessage('');
  } catch (error) {
    parentPort.postMessage(String(error.code));
  }
});
parentPort.postMessage('');`;

interface LockThread {
  readonly worker: Worker;
  readonly idleTimer: NodeJS.Timeout;
  /** whether an attempt has no answer yet */
  isBusy: boolean;
}

/** by device number */
const threads = new Map<number, LockThread>();
const attempts = new KeyedQueue<number>();

async function startThread(device: number): Promise<LockThread> {
  const worker = new Worker(SOURCE, { eval: true, execArgv: [], workerData: ADDON });
  await once(worker, 'message');
  const endIfIdle = (): void => {
    if (thread.isBusy) return;
    threads.delete(device);
    void worker.terminate();
  };
  const thread = { worker, idleTimer: setTimeout(endIfIdle, IDLE_MS).unref(), isBusy: false };
  threads.set(device, thread);
  return thread;
}

/** While one attempt hangs, further ones on that device are `unavailable` at once. */
export function tryLockInThread(
  device: number,
  fd: number,
  isExclusive: boolean,
): Promise<LockAttempt> {
  return attempts.run(device, async () => {
    const thread = threads.get(device) ?? (await startThread(device));
    if (thread.isBusy) return 'unavailable';
    thread.isBusy = true;
    thread.worker.postMessage({ fd, isExclusive });
    const answer = once(thread.worker, 'message').then(([code]): string => {
      thread.isBusy = false;
      thread.idleTimer.refresh();
      return code;
    });
    thread.worker.unref();
    let code: string | undefined;
    for (let step = 0; step < MAX_ANSWER_STEPS && code === undefined; step++)
      code = await Promise.race([answer, sleep(STEP_MS, undefined)]);
    if (code === undefined || NO_LOCKS.test(code)) return 'unavailable';
    if (code === '' || code === 'EAGAIN') return code === '' ? 'locked' : 'taken';
    throw Object.assign(new Error(`${code}: a file could not be locked`), { code });
  });
}
