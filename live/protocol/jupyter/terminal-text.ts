const CURSOR_UP = '\u001b[A';
const PLAIN_LINES = /[^\r\b]*\n/y;
/**
 * How far nested progress bars may move the cursor up, and how long their lines may be. Beyond
 * these limits, CURSOR_UP is kept as text.
 */
const MAX_LINES_UP = 32;
const MAX_BAR_CHARS = 1_000;

/**
 * Text as a terminal would show it: \r returns to the start of the line, \b goes back one
 * character, ESC[A goes up one line, and later text overwrites. The current line is kept in a
 * buffer, because overwriting part of a string would copy all of it.
 */
export class TerminalTextBuffer {
  #done: string[] = [];
  #doneLength = 0;
  /** The current line in UTF-16, with spare capacity. */
  #line = Buffer.alloc(0);
  #lineLength = 0;
  #column = 0;
  /** The lines below the cursor, nearest first. */
  readonly #below: string[] = [];

  get length(): number {
    const below = this.#below.reduce((sum, line) => sum + 1 + line.length, 0);
    return this.#doneLength + this.#lineLength + below;
  }

  write(text: string): void {
    for (const [at, piece] of text.split(CURSOR_UP).entries()) {
      if (at > 0 && !this.#goUp()) this.#over(CURSOR_UP);
      this.#writeDown(piece);
    }
  }

  #goUp(): boolean {
    const last = this.#done.at(-1);
    if (!last || this.#below.length === MAX_LINES_UP || this.#lineLength > MAX_BAR_CHARS)
      return false;
    const tail = last.slice(-MAX_BAR_CHARS, -1);
    const line = tail.slice(tail.lastIndexOf('\n') + 1);
    if (line.length === MAX_BAR_CHARS - 1) return false;
    this.#done.pop();
    if (last.length > line.length + 1) this.#done.push(last.slice(0, -line.length - 1));
    this.#doneLength -= line.length + 1;
    this.#below.unshift(this.#open());
    this.#enter(line, Math.min(this.#column, line.length));
    return true;
  }

  #enter(line: string, column: number): void {
    this.#lineLength = 0;
    this.#column = 0;
    if (line !== '') this.#over(line);
    this.#column = column;
  }

  #writeDown(text: string): void {
    let at = 0;
    while (at < text.length) {
      if (this.#lineLength === 0 && this.#below.length === 0) at += this.#plainLines(text, at);
      const next = nextControl(text, at);
      if (next > at) this.#over(text.slice(at, next));
      if (next >= text.length) return;
      const control = text[next];
      if (control === '\n') this.#newLine();
      else if (control === '\r') this.#column = 0;
      else this.#column = Math.max(0, this.#column - 1);
      at = next + 1;
    }
  }

  /**
   * Appends, in one step, the complete lines at `from` that contain no \r or \b. This fast path
   * matters for output with millions of lines. Returns the number of characters consumed.
   */
  #plainLines(text: string, from: number): number {
    PLAIN_LINES.lastIndex = from;
    const lines = PLAIN_LINES.exec(text)?.[0] ?? '';
    if (lines !== '') this.#done.push(lines);
    this.#doneLength += lines.length;
    return lines.length;
  }

  #over(piece: string): void {
    const end = this.#column + piece.length;
    if (2 * end > this.#line.length) {
      const larger = Buffer.alloc(4 * end);
      this.#line.copy(larger, 0, 0, 2 * this.#lineLength);
      this.#line = larger;
    }
    this.#line.write(piece, 2 * this.#column, 'utf16le');
    this.#column = end;
    this.#lineLength = Math.max(this.#lineLength, end);
  }

  #newLine(): void {
    this.#done.push(`${this.#open()}\n`);
    this.#doneLength += this.#lineLength + 1;
    this.#enter(this.#below.shift() ?? '', 0);
  }

  #open(): string {
    return this.#line.toString('utf16le', 0, 2 * this.#lineLength);
  }

  /** Text that gives another terminal the same content and the same cursor. */
  withCursor(): string {
    const up = CURSOR_UP.repeat(this.#below.length);
    const back =
      up !== '' || this.#column < this.#lineLength
        ? `\r${this.#open().slice(0, this.#column)}`
        : '';
    return this.toString() + up + back;
  }

  toString(): string {
    this.#done = [this.#done.join('')];
    return this.#done[0] + [this.#open(), ...this.#below].join('\n');
  }
}

function nextControl(text: string, from: number): number {
  for (let at = from; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === 10 || code === 13 || code === 8) return at;
  }
  return text.length;
}
