import { stripVTControlCharacters } from 'node:util';
import { TerminalTextBuffer } from '../../../live/protocol/jupyter/terminal-text.ts';

/** Nested progress bars move the cursor up by at most this many lines. */
const MAX_HELD_LINES = 8;
/** A longer line is not a progress bar, and is passed on in parts. */
const MAX_LINE_CHARS = 100_000;
const ESCAPE = '\u001b';
/** Matches a line break, or an ANSI sequence that moves the cursor up or erases a line. */
const CONTROL = new RegExp(`(\\r?\\n|${ESCAPE}\\[\\d*A|${ESCAPE}\\[2K|\\r${ESCAPE}\\[0?K)`);

interface Line {
  text: TerminalTextBuffer;
  isRedrawn: boolean;
  end: string;
}

/**
 * Filters streamed text so that a line that is redrawn, such as a progress bar, is passed on only
 * in its final state. Other lines are passed on unchanged, as soon as they are complete.
 */
export class RedrawnLineFilter {
  readonly #pass: (text: string) => void;
  #lines = [newLine()];
  #row = 0;

  constructor(pass: (text: string) => void) {
    this.#pass = pass;
  }

  write(text: string): void {
    const done: Line[] = [];
    for (const [at, piece] of text.split(CONTROL).entries()) {
      const line = this.#lines[this.#row]!;
      if (at % 2 === 0) {
        line.isRedrawn ||= /[\r\b]/.test(piece);
        line.text.write(piece);
      } else if (piece.endsWith('\n')) done.push(...this.#lineFeed(piece));
      else if (piece.endsWith('A'))
        this.#row = Math.max(0, this.#row - (Number(piece.slice(2, -1)) || 1));
      else Object.assign(line, { text: new TerminalTextBuffer(), isRedrawn: true });
    }
    if (done.length > 0) this.#pass(done.map(textOf).join(''));
    if (this.#lines[this.#row]!.text.length > MAX_LINE_CHARS) this.close();
  }

  /** Flushes the lines that were held back because they could still be redrawn. */
  close(): void {
    const rest = this.#lines.map(textOf).join('');
    this.#lines = [newLine()];
    this.#row = 0;
    if (rest !== '') this.#pass(rest);
  }

  /** Moves to the next line, and returns the lines that no progress bar will redraw. */
  #lineFeed(end: string): Line[] {
    const line = this.#lines[this.#row]!;
    line.end = end;
    const isPlain = !line.isRedrawn && (line.text.length > 0 || this.#row === 0);
    if (++this.#row === this.#lines.length) this.#lines.push(newLine());
    else this.#lines[this.#row]!.text.write('\r');
    const count = isPlain ? this.#row : Math.max(0, this.#row - MAX_HELD_LINES);
    this.#row -= count;
    return this.#lines.splice(0, count);
  }
}

function newLine(): Line {
  return { text: new TerminalTextBuffer(), isRedrawn: false, end: '' };
}

function textOf({ text, isRedrawn, end }: Line): string {
  return (isRedrawn ? stripVTControlCharacters(text.toString()).trimEnd() : text.toString()) + end;
}
