import {
  closeSync,
  fstatSync,
  ftruncateSync,
  openSync,
  renameSync,
  write,
  writeSync,
} from 'node:fs';

/** Lines that wait for a slow disk or reader; further lines are dropped. */
export const MOST_WAITING_BYTES = 8e6;

/**
 * A log file that is written in the background. Above `mostBytes` it becomes FILE.1 and a new file
 * begins. Lines that the disk refuses are dropped. Pino's own destination does not serve: on a full
 * disk it throws, and then blocks the process for as long as the disk stays full.
 */
export class LogFile {
  readonly #path: string;
  readonly #mostBytes: number;
  #file: number;
  #bytes: number;
  #waiting = '';
  #isBusy = false;
  /** the last write ended in the middle of a line */
  #isTorn = false;

  constructor(path: string, mostBytes: number) {
    this.#path = path;
    this.#mostBytes = mostBytes;
    this.#file = openSync(path, 'a', 0o600);
    this.#bytes = fstatSync(this.#file).size;
    this.#rotate();
    process.once('exit', () => succeeds(() => writeSync(this.#file, this.#waiting)));
  }

  write(line: string): void {
    if (this.#waiting.length < MOST_WAITING_BYTES) this.#waiting += line;
    if (!this.#isBusy) setImmediate(() => this.#flush());
    this.#isBusy = true;
  }

  #flush(): void {
    this.#isBusy = this.#waiting !== '';
    if (!this.#isBusy) return;
    this.#rotate();
    const lines = Buffer.from(`${this.#isTorn ? '\n' : ''}${this.#waiting}`);
    this.#waiting = '';
    write(this.#file, lines, (error, written) => {
      if (error === null) {
        this.#bytes += written;
        this.#isTorn = written < lines.length;
      }
      this.#flush();
    });
  }

  #rotate(): void {
    if (this.#bytes <= this.#mostBytes) return;
    this.#bytes = 0;
    const old = this.#file;
    // A process that has become another user may not rename the file, but may empty it.
    if (!succeeds(() => renameSync(this.#path, `${this.#path}.1`)))
      succeeds(() => ftruncateSync(old));
    succeeds(() => {
      this.#file = openSync(this.#path, 'a', 0o600);
      closeSync(old);
    });
  }
}

/** A failure of the log cannot be logged. */
function succeeds(work: () => void): boolean {
  try {
    work();
    return true;
  } catch {
    return false;
  }
}
