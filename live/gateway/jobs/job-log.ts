import {
  appendFileSync,
  createReadStream,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
} from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { assertSupportedVersion } from '../../../util/files/format-version.ts';
import type { JobLogPage, JobOutputChunk } from '../../protocol/api/job-types.ts';
import { stderrNoteContent } from '../../protocol/jupyter/user-notes.ts';

const FORMAT = 1;
/**
 * A job's log at its size limit consists of about this many files. The oldest file is deleted to
 * make room.
 */
const SEGMENTS = 8;
/**
 * Longer outputs are truncated, so that every log line fits into one read of PAGE_BYTES. The
 * program that runs a job never sends outputs this long.
 */
const OUTPUT_BYTES = 262_144;
const PAGE_BYTES = 2 ** 20;

/** How far a job's log has got: the attempt, and the number of its outputs logged so far. */
export interface JobLogPosition {
  attempt: number;
  outputs: number;
}

type Line = JobOutputChunk & JobLogPosition;

/**
 * A job's output as NDJSON files, each named by the position of its first byte. Writes are
 * synchronous, because the host discards outputs that the gateway has acknowledged.
 */
export class JobLog {
  readonly #folder: string;
  readonly #maxBytes: () => number;
  readonly #starts: number[];
  #end = 0;
  /** A crash or a full disk may have left half a line, so the next line begins a new file. */
  #mayBeTorn = true;

  constructor(folder: string, maxBytes: () => number) {
    this.#folder = folder;
    this.#maxBytes = maxBytes;
    const names = existsSync(folder) ? readdirSync(folder) : [];
    this.#starts = names
      .map(Number)
      .filter(Number.isInteger)
      .sort((a, b) => a - b);
    const last = this.#starts.at(-1);
    if (last !== undefined) this.#end = last + statSync(this.#file(last)).size;
  }

  get end(): number {
    return this.#end;
  }

  get bytes(): number {
    return this.#end - (this.#starts[0] ?? 0);
  }

  /** The attempt and output count in the log's last complete line; undefined for an empty log. */
  progress(): JobLogPosition | undefined {
    for (const start of this.#starts.toReversed()) {
      const last = this.#parse(readFileSync(this.#file(start))).at(-1);
      if (last !== undefined) return last;
    }
    return undefined;
  }

  /** Appends one output to the job's log. Throws if the disk is full. */
  append(stream: JobOutputChunk['stream'], bytes: Uint8Array, progress: JobLogPosition): void {
    const data = Buffer.from(bytes.subarray(0, OUTPUT_BYTES)).toString('base64');
    const line = `${JSON.stringify({ v: FORMAT, ...progress, stream, data })}\n`;
    const starts = this.#starts;
    const isNew = this.#mayBeTorn || this.#end - starts.at(-1)! >= this.#maxBytes() / SEGMENTS;
    this.#mayBeTorn = true;
    if (isNew) mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
    const start = isNew ? this.#end : starts.at(-1)!;
    appendFileSync(this.#file(start), line, { mode: 0o600, flag: isNew ? 'w' : 'a' });
    this.#mayBeTorn = false;
    if (start !== starts.at(-1)) starts.push(start);
    this.#end += line.length;
    while (starts.length > 1 && this.bytes > this.#maxBytes()) this.dropOldest();
  }

  /** Deletes the log's oldest file. An empty file takes the last one's place, to keep the position. */
  dropOldest(): void {
    const oldest = this.#file(this.#starts.shift()!);
    rmSync(oldest, { force: true });
    if (this.#starts.length > 0) return;
    this.#starts.push(this.#end);
    appendFileSync(this.#file(this.#end), '', { mode: 0o600 });
  }

  /** The first position at or after `wanted` at which an output begins. */
  async positionAfter(wanted: number): Promise<number> {
    const start = this.#starts.findLast((each) => each < wanted);
    if (start === undefined) return this.#starts[0] ?? 0;
    let position = Math.min(wanted, this.#end) - 1;
    for await (const chunk of createReadStream(this.#file(start), { start: position - start })) {
      if (chunk.includes('\n')) return position + chunk.indexOf('\n') + 1;
      position += chunk.length;
    }
    return position;
  }

  /** The outputs in the last `bytes` of the log. */
  async tail(bytes: number): Promise<Omit<JobLogPage, 'job'>> {
    const end = this.#end;
    const first = await this.positionAfter(end - bytes);
    const all = { outputs: [] as JobOutputChunk[], next: first, end, isCut: first > 0 };
    while (all.next < end) {
      const { outputs, next } = await this.read(all.next);
      all.outputs.push(...outputs);
      all.next = next;
    }
    return all;
  }

  async read(from: number): Promise<Omit<JobLogPage, 'job'>> {
    const end = this.#end;
    const at = Math.max(from, this.#starts[0] ?? 0);
    if (at >= end) return { outputs: [], next: at, end, isCut: at > from };
    const start = this.#starts.findLast((each) => each <= at)!;
    const stop = this.#starts.find((each) => each > at) ?? end;
    const page = Buffer.alloc(Math.min(PAGE_BYTES, stop - at));
    try {
      const file = await open(this.#file(start));
      await file.read(page, 0, page.length, at - start).finally(() => file.close());
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      return { outputs: [], next: stop, end, isCut: true };
    }
    const outputs = this.#parse(page).map(({ stream, data }) => ({ stream, data }));
    const next = at + (page.lastIndexOf('\n') + 1 || page.length);
    return { outputs, next, end, isCut: at > from };
  }

  #parse(bytes: Buffer): Line[] {
    const lines: Line[] = [];
    for (const text of bytes.toString('latin1').split('\n').slice(0, -1)) {
      try {
        lines.push(JSON.parse(text) as Line);
      } catch {
        const data = btoa(stderrNoteContent('a part of the log cannot be read here.').text);
        lines.push({ attempt: 0, outputs: 0, ...lines.at(-1), stream: 'note', data });
      }
      assertSupportedVersion(this.#folder, lines.at(-1), FORMAT);
    }
    return lines;
  }

  remove(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #file(start: number): string {
    return join(this.#folder, String(start));
  }
}
