import { readFileSync, statSync } from 'node:fs';
import { open, writeFile } from 'node:fs/promises';
import { type LogLines, MAX_LOG_ANSWER_BYTES } from '../../protocol/wire/messages.ts';

const NEWLINE = 0x0a;
/** A position in the log is "INODE:OFFSET", so that it stays valid when the file is rotated. */
const POSITION = /^\d+:\d+$/;

/**
 * Reads an agent's log file for the gateway. The position that the gateway has confirmed is kept in
 * FILE.position, so lines from an outage, or from just before a crash, are sent later.
 */
export class AgentLogReader {
  readonly #path: string;
  #confirmed: string;
  /** the position after the lines of the last answer */
  #sent = '';

  /** The file must exist. Without a stored position, only lines from now on are sent. */
  constructor(path: string) {
    this.#path = path;
    const { ino, size } = statSync(path, { bigint: true });
    this.#confirmed = storedPosition(`${path}.position`) ?? `${ino}:${size}`;
  }

  /**
   * Returns the log lines that the gateway has not confirmed yet. `received` is the position up to
   * which the gateway has the log, or '' on its first request.
   */
  async read(received: string): Promise<LogLines> {
    const isFirst = this.#sent === '';
    const hasAdvanced = !isFirst && received === this.#sent && received !== this.#confirmed;
    if (hasAdvanced) this.#confirmed = received;
    // A full disk must not hold back the lines that tell of it.
    if (isFirst || hasAdvanced)
      await writeFile(`${this.#path}.position`, this.#confirmed, { mode: 0o600 }).catch(() => {});
    const lines = await this.#next();
    this.#sent = lines.next;
    return lines;
  }

  async #next(): Promise<LogLines> {
    const current = await linesOf(this.#path, this.#confirmed);
    if (current !== undefined) return current;
    const rotated = await linesOf(`${this.#path}.1`, this.#confirmed);
    if (rotated !== undefined && rotated.next !== this.#confirmed) return rotated;
    const fresh = await linesOf(this.#path);
    if (fresh === undefined) return { text: '', next: this.#confirmed };
    return rotated === undefined ? { ...fresh, hasGap: true } : fresh;
  }
}

function storedPosition(path: string): string | undefined {
  try {
    return POSITION.exec(readFileSync(path, 'utf8'))?.[0];
  } catch {
    return undefined;
  }
}

/** Reads from `position`, or else from the start. Undefined if the position is not in this file. */
async function linesOf(path: string, position?: string): Promise<LogLines | undefined> {
  const file = await open(path).catch(() => undefined);
  if (file === undefined) return undefined;
  try {
    const { ino, size } = await file.stat({ bigint: true });
    const [inode, offset] = position?.split(':') ?? [String(ino), '0'];
    const from = Number(offset);
    if (inode !== String(ino) || from > size) return undefined;
    const buffer = Buffer.alloc(Math.min(MAX_LOG_ANSWER_BYTES, Number(size) - from));
    await file.read(buffer, 0, buffer.length, from);
    const whole = buffer.lastIndexOf(NEWLINE) + 1;
    if (whole === 0 && buffer.length === MAX_LOG_ANSWER_BYTES)
      return { text: '', next: `${ino}:${from + MAX_LOG_ANSWER_BYTES}`, hasGap: true };
    return { text: buffer.toString('utf8', 0, whole), next: `${ino}:${from + whole}` };
  } finally {
    await file.close();
  }
}
