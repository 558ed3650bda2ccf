import { createHash } from 'node:crypto';
import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';

/**
 * The worker's source, inlined because a separate file would need different loaders in development
 * and in the build. Each message makes it hash a file from where it stopped to `upTo`.
 */
const SOURCE = `
const { parentPort } = require('node:worker_threads');
const { createHash } = require('node:crypto');
const fs = require('node:fs');
const open = new Map();
const piece = Buffer.allocUnsafe(1 << 18);
parentPort.on('message', ({ id, path, upTo, last }) => {
  try {
    let file = open.get(id);
    if (file === undefined && path === '') return;
    if (file === undefined) {
      file = { fd: fs.openSync(path, 'r'), at: 0, hash: createHash('sha256') };
      open.set(id, file);
    }
    while (file.at < upTo) {
      const got = fs.readSync(file.fd, piece, 0, Math.min(piece.length, upTo - file.at), file.at);
      if (got === 0) throw 'the file is shorter than it was';
      file.hash.update(piece.subarray(0, got));
      file.at += got;
    }
    if (!last) return;
    fs.closeSync(file.fd);
    open.delete(id);
    parentPort.postMessage({ id, hash: file.hash.digest('hex'), error: '' });
  } catch (error) {
    const file = open.get(id);
    if (file !== undefined) fs.closeSync(file.fd);
    open.delete(id);
    parentPort.postMessage({ id, hash: '', error: String(error) });
  }
});
`;

interface Waiting {
  resolve(hash: string): void;
  reject(error: Error): void;
}

interface Thread {
  readonly worker: Worker;
  /**
   * The files that this thread is hashing, by id, each with the callbacks of the promise for its
   * hash. The value is undefined until `finish` is called.
   */
  readonly files: Map<number, Waiting | undefined>;
}

/**
 * Most hashing threads. Hashing runs in parallel because a cell's reply waits for it, but threads
 * start only on demand because each costs memory.
 */
const MOST_THREADS = Math.min(4, availableParallelism());

const threads = new Set<Thread>();
let made = 0;

/** Hashes a file with SHA-256 as it is written. A worker thread keeps the event loop free. */
export class FileHash {
  readonly #id = ++made;
  readonly #path: string;
  readonly #thread = leastBusy();

  constructor(path: string) {
    this.#path = path;
    this.#thread.files.set(this.#id, undefined);
  }

  /** Reports that the file has been written up to byte `upTo`. */
  advance(upTo: number): void {
    this.#thread.worker.postMessage({ id: this.#id, path: this.#path, upTo, last: false });
  }

  /** Resolves with the hash in hex. Rejects if the file cannot be read up to `total`. */
  finish(total: number): Promise<string> {
    const { worker, files } = this.#thread;
    if (!threads.has(this.#thread)) return new FileHash(this.#path).finish(total);
    return new Promise((resolve, reject) => {
      files.set(this.#id, { resolve, reject });
      worker.postMessage({ id: this.#id, path: this.#path, upTo: total, last: true });
    });
  }

  /** Cancels hashing and closes the file. */
  abandon(): void {
    const { worker, files } = this.#thread;
    files.get(this.#id)?.reject(new Error('the file was abandoned'));
    files.delete(this.#id);
    worker.postMessage({ id: this.#id, path: '', upTo: 0, last: true });
  }
}

/** Synchronous SHA-256 in hex. Use it for at most 1 MiB, which takes under a millisecond. */
export function hashOf(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}

function leastBusy(): Thread {
  const [best] = [...threads].sort((a, b) => a.files.size - b.files.size);
  const isEnough = best !== undefined && (best.files.size === 0 || threads.size >= MOST_THREADS);
  return isEnough ? best : startThread();
}

function startThread(): Thread {
  const worker = new Worker(SOURCE, { eval: true, name: 'nbos-hash' });
  const thread: Thread = { worker, files: new Map() };
  worker.on('message', ({ id, hash, error }: { id: number; hash: string; error: string }) => {
    const asker = thread.files.get(id);
    thread.files.delete(id);
    if (error === '') asker?.resolve(hash);
    else asker?.reject(new Error(error));
  });
  worker.on('error', (error) => {
    threads.delete(thread);
    for (const asker of thread.files.values()) asker?.reject(error);
  });
  // Let an idle process exit. Adding a listener refs the worker again, so this comes last.
  worker.unref();
  threads.add(thread);
  return thread;
}
