import { withSenderPrefix } from '../../../live/protocol/jupyter/user-notes.ts';
import type { CellOutputFolder } from './output-folder.ts';

/** A long text keeps this many characters of its start, and as many of its end. */
export const TRUNCATION_KEEP_CHARS = 6_000;

/** Passes on the start of a growing text at once, and its end at `close`. A file gets all of it. */
export class OutputTruncator {
  /** the file with the whole text, if that was shortened */
  file: string | undefined;
  readonly #name: string;
  readonly #folder: CellOutputFolder;
  readonly #pass: (text: string) => void;
  #head = '';
  #tail = '';
  #leftOut = 0;

  constructor(name: string, folder: CellOutputFolder, pass: (text: string) => void) {
    this.#name = name;
    this.#folder = folder;
    this.#pass = pass;
  }

  write(text: string): void {
    const start = text.slice(0, TRUNCATION_KEEP_CHARS - this.#head.length);
    if (start !== '') this.#pass(start);
    this.#head += start;
    this.#tail += text.slice(start.length);
    if (this.#tail.length <= TRUNCATION_KEEP_CHARS) return;
    this.file = this.#folder.write(this.#name, this.#leftOut > 0 ? text : this.#head + this.#tail);
    this.#leftOut += this.#tail.length - TRUNCATION_KEEP_CHARS;
    this.#tail = this.#tail.slice(-TRUNCATION_KEEP_CHARS);
  }

  close(): void {
    const whole = this.file === undefined ? '' : ` The whole text is in ${this.file}`;
    if (this.#leftOut > 0)
      this.#pass(
        `\n[${withSenderPrefix(`${this.#leftOut} characters are left out here.${whole}`)}]\n`,
      );
    this.#pass(this.#tail);
  }
}
