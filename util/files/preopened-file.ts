import { constants, ftruncateSync, mkdirSync, openSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';

const { O_RDWR, O_CREAT, O_NOFOLLOW } = constants;

/**
 * A small private file that is opened now and written later, so that the process can still write it
 * after it has dropped its privileges. It is empty until then.
 */
export class PreopenedFile {
  readonly #file: number;

  constructor(path: string) {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    this.#file = openSync(path, O_RDWR | O_CREAT | O_NOFOLLOW, 0o600);
  }

  /** Replaces the file's content. */
  write(text: string): void {
    ftruncateSync(this.#file);
    writeSync(this.#file, text, 0);
  }
}
