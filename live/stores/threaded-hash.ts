import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';

/**
 * Source code of the worker thread. It hashes each batch of bytes that it receives, and returns the
 * buffer for reuse. On a `null` message it replies with the digest.
 */
const SOURCE = `
const { parentPort } = require('node:worker_threads');
const hash = require('node:crypto').createHash('sha256');
parentPort.on('message', (batch) => {
  if (batch === null) return parentPort.postMessage(hash.digest('hex'));
  hash.update(batch);
  parentPort.postMessage(batch.buffer, [batch.buffer]);
});
`;

const BATCH_BYTES = 2 * 2 ** 20;
const MOST_BATCHES = 8;
/** Maximum number of hashing threads at a time. One CPU core is left free for the event loop. */
const MOST_THREADS = Math.min(4, availableParallelism() - 1);

let threads = 0;

/** SHA-256 of a long stream, computed in a thread of its own while the next pieces arrive. */
export class ThreadedHash {
  readonly #worker = new Worker(SOURCE, { eval: true, execArgv: [], name: 'nbos-store-hash' });
  readonly #spare: ArrayBuffer[] = [];
  readonly #waiting: (() => void)[] = [];
  #batch = new Uint8Array(BATCH_BYTES);
  #filled = 0;
  #unanswered = 0;
  #hex = '';
  #failure: Error | undefined;

  static get isAvailable(): boolean {
    return threads < MOST_THREADS;
  }

  constructor() {
    threads++;
    this.#worker.on('message', (answer: ArrayBuffer | string) => {
      if (typeof answer === 'string') this.#hex = answer;
      else this.#spare.push(answer);
      this.#unanswered--;
      this.#wake();
    });
    this.#worker.on('error', (error) => this.#wake(error));
    this.#worker.on('exit', () => this.#wake(new Error('the hashing thread has ended')));
  }

  /**
   * Queues a copy of `piece` for hashing. Await `room()` between calls to keep the queue bounded.
   */
  add(piece: Uint8Array): void {
    for (let at = 0; at < piece.length; ) {
      const part = piece.subarray(at, at + BATCH_BYTES - this.#filled);
      this.#batch.set(part, this.#filled);
      at += part.length;
      this.#filled += part.length;
      if (this.#filled === BATCH_BYTES) this.#send();
    }
  }

  /** Resolves when at most `most` batches wait for the thread. Rejects if it has failed. */
  async room(most = MOST_BATCHES): Promise<void> {
    while (this.#unanswered > most) {
      if (this.#failure !== undefined) throw this.#failure;
      await new Promise<void>((resume) => this.#waiting.push(resume));
    }
  }

  /** The hash in hex. Nothing can be added afterwards. */
  async digest(): Promise<string> {
    this.#send();
    this.#unanswered++;
    this.#worker.postMessage(null);
    await this.room(0);
    return this.#hex;
  }

  async close(): Promise<void> {
    threads--;
    await this.#worker.terminate();
  }

  #send(): void {
    this.#unanswered++;
    this.#worker.postMessage(this.#batch.subarray(0, this.#filled), [this.#batch.buffer]);
    this.#batch = new Uint8Array(this.#spare.pop() ?? new ArrayBuffer(BATCH_BYTES));
    this.#filled = 0;
  }

  #wake(failure?: Error): void {
    this.#failure ??= failure;
    for (const resume of this.#waiting.splice(0)) resume();
  }
}
