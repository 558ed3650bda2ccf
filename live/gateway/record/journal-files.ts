import { readdirSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import { ConditionWaiters } from '../condition-waiters.ts';
import { type NamedPolicy, OldJournalParts } from './old-journal-parts.ts';

/** A file of a journal. */
export interface JournalPartFile {
  /** the file's name without its extension */
  readonly name: string;
  /** when the scheduler that wrote this file started, in ms since the epoch */
  readonly epochMs: number;
  /** when this journal file began, in ms since the epoch */
  readonly fromMs: number;
}

/** A read position in the journal, at the start of a line. */
export interface JournalPosition {
  readonly part: string;
  /** byte offset in the journal file `part` */
  readonly offset: number;
}

/** Complete lines of a journal, and the position after them. */
export interface JournalChunk {
  readonly lines: Buffer;
  readonly next: JournalPosition;
}

const NAME = /^(\d+)(?:-(\d+))?\.ndjson$/;
const PIECE_BYTES = 1 << 18;
const NEWLINE = 10;

/** The name of the journal file that begins `at` ms after the scheduler's start at `epochMs`. */
export function journalFileName(epochMs: number, at: number): string {
  return at === 0 ? `${epochMs}` : `${epochMs}-${at}`;
}

/** The journal files in a directory, oldest first. */
export function listJournalFiles(folder: string): JournalPartFile[] {
  const parts = readdirSync(folder).flatMap((file): JournalPartFile[] => {
    const [, epoch, at = 0] = NAME.exec(file) ?? [];
    if (epoch === undefined) return [];
    const epochMs = Number(epoch);
    return [{ name: file.slice(0, -'.ndjson'.length), epochMs, fromMs: epochMs + Number(at) }];
  });
  return parts.sort((a, b) => a.epochMs - b.epochMs || a.fromMs - b.fromMs);
}

/**
 * Reads a journal in chunks from any position, while it is being written. The last write is cached,
 * so readers that are up to date need no file access.
 */
export class JournalChunkReader {
  readonly folder: string;
  readonly old: OldJournalParts;
  #last: (JournalPosition & { readonly piece: JournalChunk }) | undefined;
  readonly #waiters = new ConditionWaiters();

  /** `own` is needed to convert old parts that a policy file has decided. */
  constructor(folder: string, own?: NamedPolicy) {
    this.folder = folder;
    this.old = new OldJournalParts(folder, own);
  }

  list(): JournalPartFile[] {
    return listJournalFiles(this.folder);
  }

  /** Called by the journal after each write. */
  wrote(part: string, offset: number, lines: Buffer): void {
    const next = { part, offset: offset + lines.length };
    this.#last = { part, offset, piece: { lines, next } };
    this.#waiters.changed();
  }

  /** Resolves when more is written, or after `ms`. */
  whenWritten(ms: number): Promise<boolean> {
    const last = this.#last;
    return this.#waiters.until(() => this.#last !== last, ms);
  }

  /** The position at the start of the newest journal file; undefined if there is no file. */
  latest(): JournalPosition | undefined {
    const last = this.list().at(-1);
    return last && { part: last.name, offset: 0 };
  }

  /**
   * Reads the journal lines after a position, from the same file or the next one. Returns undefined
   * if there are none yet.
   */
  async read(from: JournalPosition): Promise<JournalChunk | undefined> {
    const last = this.#last;
    if (last !== undefined && last.part === from.part) {
      if (last.offset === from.offset) return last.piece;
      if (last.piece.next.offset === from.offset) return undefined;
    }
    const lines = await this.#linesAt(from);
    if (lines.length > 0) {
      const next = { part: from.part, offset: from.offset + lines.length };
      return { lines, next };
    }
    const parts = this.list();
    const at = parts.findIndex(({ name }) => name === from.part);
    const next =
      at === -1 ? this.latest() : parts[at + 1] && { part: parts[at + 1]!.name, offset: 0 };
    return next === undefined || next.part === from.part ? undefined : this.read(next);
  }

  /** Reads complete lines from a journal file. Empty at the file's end, or if it was deleted. */
  async #linesAt({ part, offset }: JournalPosition): Promise<Buffer> {
    const file = await open(join(this.folder, `${part}.ndjson`)).catch(() => undefined);
    if (file === undefined) return Buffer.alloc(0);
    try {
      return await wholeLines(file, offset);
    } finally {
      await file.close();
    }
  }
}

/** Reads a chunk of complete lines, growing the buffer until at least one fits. */
async function wholeLines(file: FileHandle, offset: number): Promise<Buffer> {
  for (let size = PIECE_BYTES; ; size *= 4) {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(size), 0, size, offset);
    const end = buffer.subarray(0, bytesRead).lastIndexOf(NEWLINE) + 1;
    if (end > 0 || bytesRead < size) return buffer.subarray(0, end);
  }
}
