import {
  type Channel,
  type JupyterMessage,
  messageBytes,
} from '../../../protocol/jupyter/message.ts';
import type { CellOutputCollector } from '../../../protocol/jupyter/output-collector.ts';
import { EvictedOutputs } from './evicted-outputs.ts';
import { type PackedMessage, packMessage, unpackMessage } from './packed-message.ts';

/** A message that was sent to clients. */
export interface ReplayEntry {
  readonly index: number;
  readonly channel: Channel;
  readonly message: JupyterMessage;
  /** number of the cell that the message belongs to; -1 for none */
  readonly cell: number;
  /** an earlier gateway has already sent the message to clients */
  readonly known: boolean;
  /** the client session that the message is addressed to; '' for all clients */
  readonly to: string;
  /** performance.now() when the message was buffered */
  readonly at: number;
}

interface Kept extends Omit<ReplayEntry, 'message'> {
  readonly packed: PackedMessage;
  readonly bytes: number;
}

/** How many of the latest finished cells keep their messages in the replay buffer. */
const MAX_CELLS = 64;
/** Estimated bytes of memory that a replay buffer entry takes in addition to its message. */
const ENTRY_BYTES = 200;

/**
 * The recent messages to a kernel's clients, in order, for replay to a client that reconnects.
 * `ReplayBudget` evicts the oldest entries, so those of the running cell go last.
 */
export class ReplayBuffer {
  #entries: (Kept | undefined)[] = [];
  /** index of the oldest entry in #entries that is still kept */
  #first = 0;
  #bytes = 0;
  #next = 0;
  readonly #evicted = new EvictedOutputs();
  /** numbers of the latest finished cells; messages of earlier cells may be evicted */
  #kept: number[] = [];

  /** Index that the next entry gets. */
  get next(): number {
    return this.#next;
  }

  add({ channel, message, cell, known, to }: Omit<ReplayEntry, 'index' | 'at'>): ReplayEntry {
    // No `...entry`: V8 would give each object its own hidden class, larger than the entry.
    const [index, at, bytes] = [
      this.#next++,
      performance.now(),
      ENTRY_BYTES + messageBytes(message),
    ];
    this.#entries.push({
      index,
      channel,
      packed: packMessage(message),
      bytes,
      cell,
      known,
      to,
      at,
    });
    this.#bytes += bytes;
    return { index, channel, message, cell, known, to, at };
  }

  get length(): number {
    return this.#entries.length - this.#first;
  }

  get bytes(): number {
    return this.#bytes + this.#evicted.bytes;
  }

  /** When the oldest entry was added; Infinity for none. */
  get oldestAt(): number {
    return this.#entries[this.#first]?.at ?? (this.bytes > 0 ? 0 : Number.POSITIVE_INFINITY);
  }

  /**
   * Evicts the oldest message. Its content is merged into its cell's stored outputs, as long as the
   * stored outputs of all evicted messages fit into `foldedBytes`.
   */
  evictOldest(foldedBytes: number): void {
    const oldest = this.#entries[this.#first];
    if (oldest?.channel === 'iopub' && oldest.cell !== -1)
      this.#evicted.add(oldest.cell, unpackMessage(oldest.packed), foldedBytes);
    this.#dropOldest();
  }

  /** Drops the evicted outputs and up to `count` of the oldest entries. Returns the bytes freed. */
  dropOldest(count: number): number {
    const before = this.bytes;
    this.#evicted.drop();
    for (let dropped = 0; dropped < count; dropped++) this.evictOldest(0);
    return before - this.bytes;
  }

  /** The outputs of a cell so far, as a notebook shows them. */
  outputsOf(cell: number): CellOutputCollector {
    const folded = this.#evicted.of(cell);
    for (const { channel, message } of this.ofCell(cell))
      if (channel === 'iopub') folded.add(message);
    return folded;
  }

  /**
   * If entries after index `position` were evicted, returns the oldest remaining entry and the
   * number of those evicted entries. Otherwise undefined.
   */
  firstKept(position: number): { entry: ReplayEntry; dropped: number } | undefined {
    const entry = this.#entries[this.#first];
    const dropped = (entry?.index ?? 0) - position - 1;
    return entry === undefined || dropped <= 0 ? undefined : { entry: unpacked(entry), dropped };
  }

  *after(position: number): Generator<ReplayEntry> {
    for (let at = this.#first; at < this.#entries.length; at++) {
      const entry = this.#entries[at]!;
      if (entry.index > position) yield unpacked(entry);
    }
  }

  *ofCell(cell: number): Generator<ReplayEntry> {
    for (let at = this.#first; at < this.#entries.length; at++) {
      const entry = this.#entries[at]!;
      if (entry.cell === cell) yield unpacked(entry);
    }
  }

  /**
   * Records that a cell has finished, and evicts messages older than the latest `most` finished
   * cells. Cells are counted, because their numbers jump when the gateway changes.
   */
  decided(cell: number, max = MAX_CELLS): void {
    this.#kept.push(cell);
    if (this.#kept.length <= max) return;
    this.#kept.shift();
    const from = Math.min(...this.#kept);
    this.#evicted.forgetBefore(from);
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
  return { ...entry, message: unpackMessage(packed) };
}
