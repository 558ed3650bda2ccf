import { createHash } from 'node:crypto';
import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';
import { NbosError } from '../../core/errors.ts';

/**
 * The worker's source, inlined because a separate file would need different loaders in development
 * and in the build. The worker answers each `Step`, in order.
 */
const SOURCE = `
const { parentPort } = require('node:worker_threads');
const { createHash } = require('node:crypto');
const fs = require('node:fs');
const sums = new Map();
const piece = Buffer.allocUnsafe(1 << 18);
function perform({ id, bytes, path, upTo, ends }) {
  if (!sums.has(id)) sums.set(id, { at: 0, hash: createHash('sha256') });
  const sum = sums.get(id);
  if (bytes !== undefined) sum.hash.update(bytes);
  if (path !== undefined) sum.fd ??= fs.openSync(path, 'r');
  while (path !== undefined && sum.at < upTo) {
    const got = fs.readSync(sum.fd, piece, 0, Math.min(piece.length, upTo - sum.at), sum.at);
    if (got === 0) throw 'the file is shorter than it was';
    sum.hash.update(piece.subarray(0, got));
    sum.at += got;
  }
  if (!ends) return '';
  sums.delete(id);
  if (sum.fd !== undefined) fs.closeSync(sum.fd);
  return sum.hash.digest('hex');
}
parentPort.on('message', (step) => {
  try {
    parentPort.postMessage({ hash: perform(step) });
  } catch (error) {
    parentPort.postMessage({ error: String(error) });
  }
});
`;

/** Adds bytes to a hash, adds a file from where the last step stopped, or asks for the digest. */
type Step = { bytes: Uint8Array<ArrayBuffer> } | { path: string; upTo: number } | { ends: true };
type Answer = { hash: string } | { error: string };

/**
 * Most hashing threads. Hashing runs in parallel because a cell's reply waits for it, but threads
 * start only on demand because each costs memory.
 */
const MAX_THREADS = Math.min(4, availableParallelism());
/** Bytes that one hash queues before it waits, so that the other hashes of its thread get a turn. */
const TURN_BYTES = 16 * 2 ** 20;

const threads = new Set<Thread>();
let lastId = 0;

class Thread {
  /** Number of unfinished hashes. */
  hashes = 0;
  readonly #worker = new Worker(SOURCE, { eval: true, execArgv: [], name: 'nbos-hash' });
  readonly #waiting: ((answer: Answer) => void)[] = [];

  constructor() {
    threads.add(this);
    this.#worker.on('message', (answer: Answer) => {
      this.#waiting.shift()?.(answer);
      if (this.#waiting.length === 0) this.#worker.unref();
    });
    this.#worker.on('error', (error) => {
      threads.delete(this);
      for (const resolve of this.#waiting.splice(0)) resolve({ error: String(error) });
    });
    // Let an idle process exit. Adding a listener refs the worker again, so this comes last.
    this.#worker.unref();
  }

  async ask(id: number, step: Step): Promise<Answer> {
    if (!threads.has(this)) return { error: 'the hashing thread has ended' };
    this.#worker.ref();
    this.#worker.postMessage({ id, ...step }, 'bytes' in step ? [step.bytes.buffer] : []);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }
}

function leastBusy(): Thread {
  const [best] = [...threads].sort((a, b) => a.hashes - b.hashes);
  const isEnough = best !== undefined && (best.hashes === 0 || threads.size >= MAX_THREADS);
  return isEnough ? best : new Thread();
}

/** A SHA-256 that a worker thread computes, which keeps the event loop free. */
abstract class ThreadedHash {
  readonly #id = ++lastId;
  readonly #thread = leastBusy();
  #latest: Promise<Answer> = Promise.resolve({ hash: '' });
  #isEnded = false;

  constructor() {
    this.#thread.hashes++;
  }

  /** Frees the thread's part of a hash whose result is not needed. Harmless after the result. */
  abandon(): void {
    this.send({ ends: true });
  }

  protected send(step: Step): void {
    if (this.#isEnded) {
      this.#latest = Promise.resolve({ error: 'the hash was abandoned' });
      return;
    }
    this.#latest = this.#thread.ask(this.#id, step);
    this.#isEnded = 'ends' in step;
    if (this.#isEnded) this.#thread.hashes--;
  }

  /** Waits for the latest step, and rejects if that step has failed. */
  protected async answer(): Promise<string> {
    const answer = await this.#latest;
    if ('hash' in answer) return answer.hash;
    this.abandon();
    throw new NbosError('file-not-found', `no hash was computed: ${answer.error}`);
  }
}

/** Hashes a file, also while it is being written. */
export class ThreadedFileHasher extends ThreadedHash {
  readonly #path: string;
  #upTo = 0;

  constructor(path: string) {
    super();
    this.#path = path;
  }

  /** Reports that the file has been written up to byte `upTo`. */
  advance(upTo: number): void {
    this.#upTo = upTo;
    this.send({ path: this.#path, upTo });
  }

  /** Resolves with the hash in hex. Rejects if the file cannot be read up to `total`. */
  async finish(total: number): Promise<string> {
    do {
      this.advance(Math.min(total, this.#upTo + TURN_BYTES));
      await this.answer();
    } while (this.#upTo < total);
    this.send({ ends: true });
    return this.answer();
  }
}

/** Hashes a long stream while its next pieces arrive. */
export class ThreadedStreamHasher extends ThreadedHash {
  #queuedBytes = 0;

  /** Queues a copy of `piece`. Await `room()` between calls to keep the queue bounded. */
  add(piece: Uint8Array): void {
    this.#queuedBytes += piece.byteLength;
    this.send({ bytes: new Uint8Array(piece) });
  }

  async room(): Promise<void> {
    if (this.#queuedBytes < TURN_BYTES) return;
    await this.answer();
    this.#queuedBytes = 0;
  }

  /** The hash in hex. Nothing can be added afterwards. */
  digest(): Promise<string> {
    this.send({ ends: true });
    return this.answer();
  }
}

/** Synchronous SHA-256 in hex. Use it for at most 1 MiB, which takes under a millisecond. */
export function sha256Hex(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}
