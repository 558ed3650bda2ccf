import { mkdirSync, rmSync } from 'node:fs';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import pLimit from 'p-limit';
import { encodeUtf8 } from '../../protocol/jupyter/headers.ts';
import { type JupyterMessage, messageBytes } from '../../protocol/jupyter/message.ts';
import { buildStreamNote } from '../../protocol/jupyter/user-notes.ts';
import { OUTPUT_BUFFER_LIMITS, type OutputBufferLimits } from './limits.ts';
import { decodeOutputs, encodeOutputs, type SequencedIopubMessage } from './output-file-format.ts';

export type { SequencedIopubMessage } from './output-file-format.ts';

/**
 * An output message to send to the gateway. This replica has no output with a sequence number
 * between `after` and `seq`, so a gap in the numbers does not mean a loss.
 */
export interface OutgoingOutput extends SequencedIopubMessage {
  readonly after: number;
}

/** Estimated bytes of memory that a buffered output message takes beyond its content. */
const OVERHEAD_BYTES = 400;
const SEGMENT_BYTES = 1024 * 1024;

/** The outputs numbered `first` to `last`, in memory or spilled to a file. */
interface Segment {
  first: number;
  last: number;
  bytes: number;
  /**
   * Highest number of a cell with an output in this segment, or -1 if no output belongs to a cell.
   */
  cell: number;
  /** Parent header of the last output. A note about lost outputs uses it. */
  parent: Uint8Array;
  /** The segment's output messages, or undefined once they were spilled to a file or lost. */
  outputs: SequencedIopubMessage[] | undefined;
  writing: boolean;
  lost: boolean;
}

/**
 * Numbers and buffers a kernel's outputs on the host that runs its cells. Outputs are kept until
 * the gateway has delivered them and their cell has ended, so that a restarted gateway can fetch
 * all outputs of the running cell.
 */
export class KernelOutputBuffer {
  readonly #directory: string;
  readonly #limits: OutputBufferLimits;
  #segments: Segment[] = [];
  #next: number;
  /** Sequence number of the latest output added here, or -1 before the first. */
  #latest = -1;
  #seen = -1;
  /** All cells up to this number have finished or were aborted. -1 until the first cell ends. */
  #decided = -1;
  #lastLost = -1;
  #lostParent: Uint8Array = encodeUtf8('{}');
  /** Bytes of buffered outputs in memory, excluding those that are being written to a file. */
  #memoryBytes = 0;
  readonly #fileQueue = pLimit(1);
  #closed = false;

  /**
   * `directory` holds the outputs that do not fit in memory, and is emptied first. `next` is the
   * first output's sequence number, above all numbers that the kernel's replicas have used.
   */
  constructor(directory: string, next: number, limits: Partial<OutputBufferLimits> = {}) {
    this.#directory = directory;
    this.#next = next;
    this.#limits = { ...OUTPUT_BUFFER_LIMITS, ...limits };
    rmSync(directory, { recursive: true, force: true });
  }

  get next(): number {
    return this.#next;
  }

  /** Number of the oldest output that can be sent again; `next` when there is none. */
  get first(): number {
    return this.#segments.find((segment) => !segment.lost)?.first ?? this.#next;
  }

  /** Highest output number that the gateway has acknowledged with `outputs-seen`. */
  get seen(): number {
    return this.#seen;
  }

  /**
   * Continues numbering outputs at `next`, because another replica has used the numbers below it.
   */
  advanceTo(next: number): void {
    if (next <= this.#next) return;
    this.#next = next;
  }

  /** Numbers and keeps a message. `cell` is -1 when its parent is not a cell's request. */
  add(cell: number, attempt: number, message: JupyterMessage): OutgoingOutput {
    const output = { seq: this.#next++, cell, attempt, message };
    const bytes = messageBytes(message) + OVERHEAD_BYTES;
    const last = this.#segments.at(-1);
    if (last?.outputs !== undefined && !last.writing && last.bytes < SEGMENT_BYTES) {
      last.outputs.push(output);
      last.last = output.seq;
      last.bytes += bytes;
      last.parent = message.parent;
      last.cell = Math.max(last.cell, cell);
    } else this.#segments.push(newSegment(output, bytes));
    this.#memoryBytes += bytes;
    if (this.#memoryBytes > this.#limits.memoryBytes) this.#spill();
    const after = this.#latest;
    this.#latest = output.seq;
    return { ...output, after };
  }

  /** All clients have the outputs up to `seq`. */
  outputsSeen(seq: number): void {
    this.#seen = Math.max(this.#seen, seq);
    this.#forget();
  }

  /** Records that all cells up to number `cell` have finished or were aborted. */
  decided(cell: number): void {
    this.#decided = Math.max(this.#decided, cell);
    this.#forget();
  }

  /** Whether `read` would return an output, or a note about lost ones, numbered `from` or later. */
  has(from: number): boolean {
    return from <= Math.max(this.#lastLost, this.#segments.at(-1)?.last ?? -1);
  }

  /**
   * Reads about a megabyte of outputs at most, starting at sequence number `from`. Lost outputs are
   * replaced by a single notice, which has the sequence number of the last lost output.
   */
  async read(from: number): Promise<OutgoingOutput[]> {
    if (from <= this.#lastLost) return [{ ...this.#gapBefore(from), after: from - 1 }];
    const segment = this.#segments.find((each) => each.last >= from);
    if (segment === undefined) return [];
    const outputs = segment.outputs ?? (await this.#read(segment));
    if (outputs === undefined) {
      this.#lose(segment);
      return this.read(from);
    }
    const wanted = outputs.filter(({ seq }) => seq >= from);
    return wanted.map((output, at) => ({ ...output, after: wanted[at - 1]?.seq ?? from - 1 }));
  }

  /** Resolves when pending file writes have finished. */
  async settled(): Promise<void> {
    await this.#fileQueue(() => undefined);
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#segments = [];
    this.#memoryBytes = 0;
    await this.settled();
    await rm(this.#directory, { recursive: true, force: true }).catch(() => undefined);
  }

  #gapBefore(from: number): SequencedIopubMessage {
    const count = this.#lastLost - from + 1;
    const text = `${count} output message${count === 1 ? ' was' : 's were'} lost here.`;
    const message = buildStreamNote('output-lost', text, this.#lostParent, 'nbos');
    return { seq: this.#lastLost, cell: this.#decided + 1, attempt: 0, message };
  }

  /**
   * Discards the oldest outputs once the gateway has acknowledged them and their cells have ended.
   */
  #forget(): void {
    while (this.#segments.length > 0) {
      const [oldest] = this.#segments;
      if (oldest!.last > this.#seen || oldest!.cell > this.#decided) return;
      this.#segments.shift();
      this.#remove(oldest!);
    }
  }

  #remove(segment: Segment): void {
    if (segment.outputs !== undefined && !segment.writing) this.#memoryBytes -= segment.bytes;
    else
      void this.#fileQueue(() => rm(this.#file(segment), { force: true }).catch(() => undefined));
  }

  /** Writes the oldest segments to files until memory use is within the limit. */
  #spill(): void {
    for (const segment of this.#segments) {
      if (this.#memoryBytes <= this.#limits.memoryBytes) return;
      if (segment.outputs === undefined || segment.writing) continue;
      this.#memoryBytes -= segment.bytes;
      segment.writing = true;
      void this.#fileQueue(() => this.#write(segment));
    }
  }

  async #write(segment: Segment): Promise<void> {
    if (this.#closed || segment.outputs === undefined) return;
    try {
      mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
      await writeFile(this.#file(segment), encodeOutputs(segment.outputs), { mode: 0o600 });
      segment.outputs = undefined;
    } catch {
      this.#lose(segment);
    }
    let kept = 0;
    for (const each of [...this.#segments].reverse()) {
      if (each.outputs !== undefined || each.lost) continue;
      kept += each.bytes;
      if (kept > this.#limits.fileBytes) this.#lose(each);
    }
  }

  async #read(segment: Segment): Promise<SequencedIopubMessage[] | undefined> {
    if (segment.lost) return undefined;
    const bytes = await readFile(this.#file(segment)).catch(() => undefined);
    return bytes === undefined ? undefined : decodeOutputs(bytes);
  }

  /** Discards a batch of outputs and all earlier batches, so that clients see only a single gap. */
  #lose(segment: Segment): void {
    this.#lostParent = segment.parent;
    this.#lastLost = Math.max(this.#lastLost, segment.last);
    while (this.#segments.length > 0 && this.#segments[0]!.first <= segment.first) {
      const oldest = this.#segments.shift()!;
      oldest.lost = true;
      this.#remove(oldest);
      oldest.outputs = undefined;
    }
  }

  #file(segment: Segment): string {
    return join(this.#directory, `${segment.first}.outputs`);
  }
}

function newSegment(output: SequencedIopubMessage, bytes: number): Segment {
  const { seq, cell } = output;
  const range = { first: seq, last: seq, bytes, cell, parent: output.message.parent };
  return { ...range, outputs: [output], writing: false, lost: false };
}
