import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate as yieldToLoop } from 'node:timers/promises';
import pLimit from 'p-limit';
import { POLICIES } from '../../../core/policies/index.ts';
import type { Policy } from '../../../core/policies/policy.ts';
import { convertOldPart } from '../../../core/record/history/convert-old-part.ts';
import type { JournalLine, JournalStart } from '../../../core/record/journal.ts';

/** The most converted text that stays in memory, besides the part that was converted last. */
const MAX_CACHED_CHARS = 32 << 20;
const LINES_PER_TURN = 2_000;

/** The policy of the running gateway, under the name that its journal gives it. */
export interface NamedPolicy {
  readonly name: string;
  readonly policy: Policy;
}

/**
 * Adds history lines to the journal parts of earlier releases, when a page asks for them. The files
 * stay as they are. One part is converted at a time, with pauses for the gateway's other work.
 */
export class OldJournalParts {
  readonly #folder: string;
  readonly #own: NamedPolicy | undefined;
  readonly #queue = pLimit(1);
  /** by name, least recently used first */
  readonly #cache = new Map<string, readonly string[]>();

  constructor(folder: string, own?: NamedPolicy) {
    this.#folder = folder;
    this.#own = own;
  }

  /** The converted part, in pieces of whole lines. */
  converted(name: string): Promise<readonly string[]> {
    return this.#queue(async () => {
      const pieces = this.#cache.get(name) ?? (await this.#convert(name));
      this.#cache.delete(name);
      let chars = 0;
      for (const [other, kept] of [...this.#cache].reverse()) {
        for (const piece of kept) chars += piece.length;
        if (chars > MAX_CACHED_CHARS) this.#cache.delete(other);
      }
      this.#cache.set(name, pieces);
      return pieces;
    });
  }

  async #convert(name: string): Promise<string[]> {
    // A gateway that was killed may have left an incomplete last line.
    const rows = (await readFile(join(this.#folder, `${name}.ndjson`), 'utf8')).split('\n');
    const lines: JournalLine[] = [];
    for (const row of rows.slice(0, -1))
      if (lines.push(JSON.parse(row) as JournalLine) % LINES_PER_TURN === 0) await yieldToLoop();
    const start = lines.shift() as JournalStart;
    const policy =
      (start.policy === this.#own?.name ? this.#own.policy : POLICIES[start.policy]) ??
      'the gateway no longer has the policy that decided';
    const conversion = convertOldPart({ start, lines, policy }, createHash('sha256'));
    let step = conversion.next();
    for (; !step.done; step = conversion.next()) await yieldToLoop();
    const pieces = [`${rows[0]}\n`];
    for (let from = 0; from < step.value.length; from += LINES_PER_TURN) {
      const some = step.value.slice(from, from + LINES_PER_TURN);
      pieces.push(some.map((line) => `${JSON.stringify(line)}\n`).join(''));
      await yieldToLoop();
    }
    return pieces;
  }
}
