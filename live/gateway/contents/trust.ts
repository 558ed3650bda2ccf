import { createHash } from 'node:crypto';
import { appendFile, readFile } from 'node:fs/promises';
import pLimit from 'p-limit';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';

/**
 * Records which notebook versions each user trusts. Clients run HTML and JavaScript only in the
 * outputs of those, so a notebook that someone else wrote or changed cannot act as its reader.
 */
export class TrustedNotebooks {
  readonly #file: string | undefined;
  readonly #max: number;
  /** one hash for each pair of user and trusted notebook version, the oldest first */
  readonly #marks: Promise<Set<string>>;
  readonly #queue = pLimit(1);

  /** Without a `file`, trust is not persisted. */
  constructor(file: string | undefined, max: number) {
    this.#file = file;
    this.#max = max;
    const text = file === undefined ? Promise.resolve('') : readFile(file, 'utf8').catch(() => '');
    this.#marks = text.then((lines) => new Set(lines.match(/[0-9a-f]{32}(?=\n)/g)));
  }

  /** Whether the user trusts the notebook whose file has the SHA-256 `hash`. */
  async has(user: string, hash: string): Promise<boolean> {
    return (await this.#marks).has(markOf(user, hash));
  }

  /**
   * Records that the user trusts this notebook version. Never rejects: if the write fails, the user
   * only has to trust the notebook again.
   */
  async add(user: string, hash: string): Promise<void> {
    const [marks, mark, file] = [await this.#marks, markOf(user, hash), this.#file];
    if (marks.has(mark)) return;
    const isFull = marks.add(mark).size > this.#max;
    // Evict a quarter at once, so that the file is rarely rewritten.
    if (isFull) for (const old of [...marks].slice(0, Math.ceil(this.#max / 4))) marks.delete(old);
    if (file === undefined) return;
    await this.#queue(() =>
      isFull
        ? writeFileAtomically(file, `${[...marks].join('\n')}\n`, { durable: false })
        : appendFile(file, `${mark}\n`, { mode: 0o600 }),
    ).catch(() => undefined);
  }
}

function markOf(user: string, hash: string): string {
  return createHash('sha256').update(`${hash} ${user}`).digest('hex').slice(0, 32);
}
