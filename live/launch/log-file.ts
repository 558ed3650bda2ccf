import {
  closeSync,
  fstatSync,
  ftruncateSync,
  openSync,
  renameSync,
  write,
  writeSync,
} from 'node:fs';

/** Maximum bytes of log lines that wait for a slow disk or pipe. Further lines are dropped. */
export const MAX_LOG_BACKLOG_BYTES = 8e6;

/**
 * A log file that is written in the background and rotated to FILE.1 above `maxBytes`. Lines that
 * cannot be written are dropped. Pino's own destination is unsuitable: on a full disk it throws,
 * and then blocks the process until there is space again.
 */
export class RotatingLogFile {
  readonly #path: string;
  readonly #maxBytes: number;
  #file: number;
  #bytes: number;
  #waiting = '';
  #isBusy = false;
  /** the last write ended in the middle of a line */
  #isTorn = false;

  constructor(path: string, maxBytes: number) {
    this.#path = path;
    this.#maxBytes = maxBytes;
    this.#file = openSync(path, 'a', 0o600);
    this.#bytes = fstatSync(this.#file).size;
    this.#rotate();
    process.once('exit', () => succeeds(() => writeSync(this.#file, this.#waiting)));
  }

  write(line: string): void {
    if (this.#waiting.length < MAX_LOG_BACKLOG_BYTES) this.#waiting += line;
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
    if (this.#bytes <= this.#maxBytes) return;
    this.#bytes = 0;
    const old = this.#file;
    // After dropping root, the process may be unable to rename the file, but can truncate it.
    if (!succeeds(() => renameSync(this.#path, `${this.#path}.1`)))
      succeeds(() => ftruncateSync(old));
    succeeds(() => {
      this.#file = openSync(this.#path, 'a', 0o600);
      closeSync(old);
    });
  }
}

/** Runs `work` and returns whether it succeeded. Errors of the log file itself cannot be logged. */
function succeeds(work: () => void): boolean {
  try {
    work();
    return true;
  } catch {
    return false;
  }
}
