/** Most requests packed into one string. */
const A_BLOCK = 64;

/** Consecutive requests from one client. */
interface Block {
  /** The prefix that the keys of these requests share: the client's session id and a newline. */
  readonly client: string;
  /** For each request: a newline, its message id as JSON, a tab, and its cell number. */
  lines: string;
  /**
   * One character per request: a hash of its message id. A lookup searches this short string first,
   * and so skips `lines` in most blocks.
   */
  marks: string;
}

/**
 * Maps a kernel's latest requests to their cells. A key is the session, a newline and the message
 * id. Hosts keep thousands per kernel, even hibernated ones, so they are packed into a few strings.
 * A Map takes about three times the memory.
 */
export class RecentRequests {
  readonly #max: number;
  readonly #blocks: Block[] = [];
  #size = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get(key: string): number | undefined {
    const { client, head, mark } = partsOf(key);
    for (const block of this.#blocks) {
      const at =
        block.client === client && block.marks.includes(mark) ? block.lines.indexOf(head) : -1;
      if (at >= 0) return Number.parseInt(block.lines.slice(at + head.length), 10);
    }
    return undefined;
  }

  /** Adds a new key, and evicts the oldest one when over the limit. */
  add(key: string, cell: number): void {
    const { client, head, mark } = partsOf(key);
    let last = this.#blocks.at(-1);
    if (last?.client !== client || last.marks.length === A_BLOCK)
      this.#blocks.push((last = { client, lines: '', marks: '' }));
    last.lines = [last.lines, head, cell].join('');
    last.marks = [last.marks, mark].join('');
    if (++this.#size <= this.#max) return;
    this.#size--;
    const first = this.#blocks[0]!;
    first.marks = first.marks.slice(1);
    if (first.marks === '') this.#blocks.shift();
    else first.lines = first.lines.slice(first.lines.indexOf('\n', 1));
  }

  /** All remembered request keys with their cell numbers, oldest first. */
  entries(): [string, number][] {
    return this.#blocks.flatMap(({ client, lines }) => {
      const pairs = lines.slice(1).replaceAll('\n', '],[').replaceAll('\t', ',');
      const parsed: [string, number][] = JSON.parse(`[[${pairs}]]`);
      return parsed.map(([rest, cell]): [string, number] => [client + rest, cell]);
    });
  }
}

/**
 * Splits a request key into its client prefix, the start of its line in a block (`head`) and its
 * hash (`mark`). JSON escapes newlines and tabs, so `head` cannot match in the middle of a line.
 */
function partsOf(key: string): { client: string; head: string; mark: string } {
  const cut = key.indexOf('\n') + 1;
  let hash = 0;
  for (let at = cut; at < key.length; at++) hash = (hash * 31 + key.charCodeAt(at)) & 0xffff;
  const mark = String.fromCharCode(hash);
  return { client: key.slice(0, cut), mark, head: `\n${JSON.stringify(key.slice(cut))}\t` };
}
