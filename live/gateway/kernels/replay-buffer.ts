import { type Channel, type JupyterMessage, sizeOf } from '../../jupyter/message.ts';
import { type PackedMessage, pack, unpack } from './packed-message.ts';

/** Something that clients were given. */
export interface ReplayEntry {
  readonly index: number;
  readonly channel: Channel;
  readonly message: JupyterMessage;
  /** cell that it belongs to, -1 for none */
  readonly cell: number;
  /** clients of a gateway before this one had it */
  readonly known: boolean;
  /** session that it is for; '' for all */
  readonly to: string;
  /** performance.now() */
  readonly at: number;
}

interface Kept extends Omit<ReplayEntry, 'message'> {
  readonly packed: PackedMessage;
  readonly bytes: number;
}

/** Decided cells whose entries are kept. */
const MAX_CELLS = 64;
/** What an entry costs beside its bytes. */
const ENTRY_BYTES = 200;

/**
 * What a kernel's clients were given lately, in order, so that one that comes back gets what it
 * missed. The `ReplayBudget` drops the oldest entries, so the running cell goes last.
 */
export class ReplayBuffer {
  #entries: (Kept | undefined)[] = [];
  /** those before this one are dropped */
  #first = 0;
  #bytes = 0;
  #next = 0;
  /** the latest decided cells: entries of cells before the first may go */
  #kept: number[] = [];

  /** Index that the next entry gets. */
  get next(): number {
    return this.#next;
  }

  add({ channel, message, cell, known, to }: Omit<ReplayEntry, 'index' | 'at'>): ReplayEntry {
    // With `...entry` each would get a hidden class of its own, which takes more than the entry.
    const [index, at, bytes] = [this.#next++, performance.now(), ENTRY_BYTES + sizeOf(message)];
    this.#entries.push({ index, channel, packed: pack(message), bytes, cell, known, to, at });
    this.#bytes += bytes;
    return { index, channel, message, cell, known, to, at };
  }

  get length(): number {
    return this.#entries.length - this.#first;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** When the oldest entry was added; Infinity for none. */
  get oldestAt(): number {
    return this.#entries[this.#first]?.at ?? Number.POSITIVE_INFINITY;
  }

  /** Drops up to so many of the oldest entries; returns their bytes. */
  dropOldest(count: number): number {
    const before = this.#bytes;
    for (let dropped = 0; dropped < count; dropped++) this.#dropOldest();
    return before - this.#bytes;
  }

  /** The first entry that is kept, when some after `position` are not. */
  firstKept(position: number): { entry: ReplayEntry; dropped: number } | undefined {
    const entry = this.#entries[this.#first];
    const dropped = (entry?.index ?? 0) - position - 1;
    return entry === undefined || dropped <= 0 ? undefined : { entry: unpacked(entry), dropped };
  }

  /** Entries after `position`. */
  *after(position: number): Generator<ReplayEntry> {
    for (let at = this.#first; at < this.#entries.length; at++) {
      const entry = this.#entries[at]!;
      if (entry.index > position) yield unpacked(entry);
    }
  }

  /** Entries of one cell. */
  *ofCell(cell: number): Generator<ReplayEntry> {
    for (let at = this.#first; at < this.#entries.length; at++) {
      const entry = this.#entries[at]!;
      if (entry.cell === cell) yield unpacked(entry);
    }
  }

  /**
   * The cell is decided: entries of cells before the latest `most` of these are forgotten, and of
   * none. They are counted, as numbers of cells leave wide gaps from gateway to gateway.
   */
  decided(cell: number, most = MAX_CELLS): void {
    this.#kept.push(cell);
    if (this.#kept.length <= most) return;
    this.#kept.shift();
    const from = Math.min(...this.#kept);
    while (this.#first < this.#entries.length) {
      const oldest = this.#entries[this.#first]!;
      if (oldest.cell >= from) break;
      this.#dropOldest();
    }
  }

  #dropOldest(): void {
    const oldest = this.#entries[this.#first];
    if (oldest === undefined) return;
    this.#bytes -= oldest.bytes;
    this.#entries[this.#first++] = undefined;
    if (this.#first < 1024 || this.#first * 2 < this.#entries.length) return;
    this.#entries = this.#entries.slice(this.#first);
    this.#first = 0;
  }
}

function unpacked({ packed, ...entry }: Kept): ReplayEntry {
  return { ...entry, message: unpack(packed) };
}
