import { createHash } from 'node:crypto';
import { createReadStream, mkdirSync, rmSync, statSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import pLimit from 'p-limit';
import type { Logger } from 'pino';
import type { SchedulerEffect } from '../../../core/effects.ts';
import type { SchedulerEvent } from '../../../core/events.ts';
import type { DriverGpuReading } from '../../../core/gpus/driver-memory.ts';
import { HistoryLineWriter } from '../../../core/record/history/line-writer.ts';
import { HistoryRecorder } from '../../../core/record/history/recorder.ts';
import {
  buildJournalEventLine,
  effectsTextForHash,
  JOURNAL_VERSION,
  type JournalEffectsHash,
  type JournalHostIdLine,
  type JournalKernelFactsLine,
  type JournalLine,
  type JournalOutcome,
  type JournalSessionLine,
  type JournalStart,
  WHOLE_JOB_CELL_NUMBER,
} from '../../../core/record/journal.ts';
import type { SchedulerCore } from '../../../core/scheduler.ts';
import {
  JournalChunkReader,
  type JournalPosition,
  journalFileName,
  listJournalFiles,
} from './journal-files.ts';

/** When the journal of scheduler events begins a new file, and how long old files are kept. */
export interface JournalLimits {
  /** number of events after which a new journal file (part) begins, with a snapshot */
  partEvents: number;
  /** size of a journal file at which a new one begins */
  partBytes: number;
  /** age of a journal file at which a new one begins */
  partMs: number;
  /** total size of the journal files above which the oldest are deleted */
  keepBytes: number;
  /** how long a journal file is kept after its last write */
  keepMs: number;
  /** delay before writing is retried after a disk error */
  againMs: number;
}

const HOUR_MS = 3_600_000;
const JOURNAL_LIMITS: JournalLimits = {
  partEvents: 20_000,
  partBytes: 64 << 20,
  partMs: 24 * HOUR_MS,
  keepBytes: 256 << 20,
  keepMs: 30 * 24 * HOUR_MS,
  againMs: 10_000,
};

export interface JournalOptions {
  folder: string;
  policy: string;
  core: SchedulerCore;
  epochMs: number;
  log: Logger;
  limits?: Partial<JournalLimits>;
}

const FLUSH_MS = 50;
const HASH_EVERY = 1000;

/**
 * Records what the pages show, and the scheduler's events and decisions, as NDJSON files ("parts")
 * written in batches. Losing its tail, or all of it, loses no kernel or cell.
 */
export class JournalRecorder {
  readonly #options: JournalOptions;
  readonly #limits: JournalLimits;
  /**
   * Journal lines that map the scheduler's open session numbers to kernels and users; repeated at
   * the start of each journal file.
   */
  readonly #sessions = new Map<number, JournalSessionLine>();
  /** the latest facts of each open session, repeated at the start of each journal file */
  readonly #kernels = new Map<number, JournalKernelFactsLine>();
  /** lines that name the hosts in use, repeated at the start of each journal file */
  readonly #hosts = new Map<number, JournalHostIdLine>();
  readonly parts: JournalChunkReader;
  /** name of the journal file being written, without its extension */
  #part: string;
  /** bytes written to the current journal file */
  #offset = 0;
  /** when the current journal file began, on the scheduler's clock; unique, as it names the file */
  #startedAt = 0;
  #since = 0;
  #hash = createHash('sha256');
  #pending: string[] = [];
  #bytes = 0;
  /** size of the current journal file's first line, which holds the scheduler's snapshot */
  #startBytes = 0;
  #events = 0;
  #file: FileHandle | undefined;
  readonly #fileQueue = pLimit(1);
  #timer: NodeJS.Timeout | undefined;
  /**
   * After a write error, events are dropped until this performance.now() time, and then a new
   * journal file begins. 0 if there is no error.
   */
  #brokenUntil = 0;
  #isClosed = false;
  /** undefined after an error in recording, until the next journal file begins */
  #history: { readonly writer: HistoryLineWriter; readonly recorder: HistoryRecorder } | undefined;
  /** the time of the latest line that no event has caused, on the scheduler's clock */
  #sampledAt = 0;

  constructor(options: JournalOptions) {
    this.#options = options;
    this.#limits = { ...JOURNAL_LIMITS, ...options.limits };
    mkdirSync(options.folder, { recursive: true, mode: 0o700 });
    const own = { name: options.policy, policy: options.core.state.policy };
    this.parts = new JournalChunkReader(options.folder, own);
    this.#part = journalFileName(options.epochMs, 0);
    this.#begin({});
  }

  #begin(from: Pick<JournalStart, 'snapshot'>): void {
    const { policy, core, epochMs } = this.#options;
    this.#dropOld();
    this.#since = performance.now();
    this.#bytes = 0;
    this.#events = 0;
    this.#hash = createHash('sha256');
    const { config } = core.state;
    this.#line({
      t: 'start',
      v: JOURNAL_VERSION,
      policy,
      config,
      epochMs,
      hasDecisions: true,
      ...from,
    });
    this.#startBytes = this.#bytes;
    for (const named of [...this.#hosts.values(), ...this.#sessions.values()]) this.#line(named);
    this.#attempt(() => this.#beginHistory());
    for (const line of this.#kernels.values()) this.#line(line);
  }

  #beginHistory(): void {
    const { state } = this.#options.core;
    if (this.#history === undefined) {
      // A new recorder first reports all existing hosts and notebooks. Those lines are dropped,
      // because `#history` is still unset, and the header below contains the same facts.
      const writer = new HistoryLineWriter((line) => this.#history && this.#line(line));
      this.#history = { writer, recorder: new HistoryRecorder(state, writer) };
    }
    const { writer, recorder } = this.#history;
    this.#line(writer.header(state.now, recorder.source(true)));
  }

  #record(work: (recorder: HistoryRecorder) => void): void {
    this.#attempt(() => this.#history && work(this.#history.recorder));
  }

  /** An error in recording must not stop the scheduler. It ends the file, like a write error. */
  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#options.log.error({ err: error }, 'the history cannot be recorded for now');
      this.#history = undefined;
      this.#brokenUntil = performance.now() + this.#limits.againMs;
    }
  }

  #flushHistory(): void {
    const at = Math.max(this.#sampledAt, this.#options.core.state.now);
    this.#record((recorder) => recorder.flush(at));
  }

  #dropOld(): void {
    const { folder } = this.#options;
    const { keepBytes, keepMs } = this.#limits;
    let left = keepBytes;
    for (const { name } of listJournalFiles(folder).reverse()) {
      const path = join(folder, `${name}.ndjson`);
      const { size, mtimeMs } = statSync(path);
      left -= size;
      if (left < 0 || Date.now() - mtimeMs > keepMs) rmSync(path, { force: true });
    }
  }

  /** Begins a new journal file with a snapshot of the scheduler's state. */
  #next(): void {
    this.#flushHistory();
    if (this.#brokenUntil === 0) this.#hashLine();
    void this.flush();
    void this.#fileQueue(() => this.#close());
    this.#brokenUntil = 0;
    const { core, epochMs } = this.#options;
    this.#startedAt = Math.max(this.#startedAt + 1, core.state.now);
    this.#part = journalFileName(epochMs, this.#startedAt);
    this.#begin({ snapshot: core.snapshot() });
  }

  async #close(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    this.#offset = 0;
    await file?.close().catch(() => undefined);
  }

  append(event: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    if (this.#isClosed) return;
    if (event.kind === 'session-closed') {
      this.#sessions.delete(event.session);
      this.#kernels.delete(event.session);
    }
    if (event.kind === 'host-lost' || event.kind === 'host-released')
      this.#hosts.delete(event.host);
    this.#line(buildJournalEventLine(event, effects));
    this.#record((recorder) => recorder.after(event, effects));
    const now = performance.now();
    if (this.#brokenUntil > 0) {
      if (now > this.#brokenUntil) this.#next();
      return;
    }
    this.#hash.update(effectsTextForHash(effects));
    if (++this.#events % HASH_EVERY === 0) this.#hashLine();
    const { partEvents, partBytes, partMs } = this.#limits;
    // Each new file begins with a snapshot, so the event limit applies only once the events take
    // more bytes than the snapshot did.
    const isLong = this.#events >= partEvents && this.#bytes > 2 * this.#startBytes;
    const isFull = isLong || this.#bytes > partBytes;
    if (isFull || now - this.#since > partMs) this.#next();
  }

  session(line: JournalSessionLine): void {
    this.#sessions.set(line.session, line);
    this.#line(line);
  }

  /** Records a kernel's facts. Does nothing before its `session` line. */
  kernel(known: Omit<JournalKernelFactsLine, 't' | 'user'>): void {
    const user = this.#sessions.get(known.session)?.user;
    if (user === undefined) return;
    const line: JournalKernelFactsLine = { t: 'kernel', user, ...known };
    this.#kernels.set(line.session, line);
    this.#line(line);
    this.#sampledAt = line.at;
    this.#record((recorder) => recorder.noteKernel(line.session, line.facts));
  }

  driverMemory(at: number, host: number, gpus: readonly DriverGpuReading[]): void {
    this.#sampledAt = at;
    this.#flushHistory();
    this.#history?.writer.driverMemory(at, host, gpus);
  }

  /** `owner` is needed for a job, whose outcome may follow the end of its session. */
  outcome(ended: Omit<JournalOutcome, 't' | 'user'>, owner = ''): void {
    // For these outcomes, readers must know whether the scheduler has the cell.
    if (ended.cell === WHOLE_JOB_CELL_NUMBER || ended.outcome.is === 'stopped')
      this.#flushHistory();
    this.#line({ t: 'outcome', user: this.#sessions.get(ended.session)?.user ?? owner, ...ended });
  }

  /** Records a host's id. Must be called before the host's `host-up` event is appended. */
  host(line: JournalHostIdLine): void {
    this.#hosts.set(line.host, line);
    this.#line(line);
  }

  #hashLine(end: Pick<JournalEffectsHash, 'stoppedAt'> = {}): void {
    const hash = this.#hash.copy().digest('hex');
    this.#line({ t: 'effects', events: this.#events, hash, ...end });
  }

  #line(line: JournalLine): void {
    if (this.#isClosed || this.#brokenUntil > 0) return;
    const text = `${JSON.stringify(line)}\n`;
    this.#bytes += text.length;
    this.#pending.push(text);
    this.#timer ??= setTimeout(() => void this.flush(), FLUSH_MS);
  }

  /** Resolves when all lines so far are written, or writing has failed. */
  flush(): Promise<void> {
    this.#flushHistory();
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const text = this.#pending.join('');
    this.#pending = [];
    const part = this.#part;
    return this.#fileQueue(() => this.#write(text, part));
  }

  async #write(text: string, part: string): Promise<void> {
    // Write no more to a file after a write error: nothing after a lost line can be replayed.
    if (text === '' || (part === this.#part && this.#brokenUntil > 0)) return;
    const { folder, log } = this.#options;
    const lines = Buffer.from(text);
    try {
      this.#file ??= await open(join(folder, `${part}.ndjson`), 'a', 0o600);
      await this.#file.appendFile(lines);
      this.parts.wrote(part, this.#offset, lines);
      this.#offset += lines.length;
    } catch (error) {
      log.error({ err: error }, 'the journal cannot be written: events are left out for now');
      this.#brokenUntil = performance.now() + this.#limits.againMs;
      await this.#close();
    }
  }

  /** The lines of all retained parts, oldest first. Skips a truncated last line. */
  async *lines(): AsyncGenerator<JournalLine> {
    this.#hashLine();
    await this.flush();
    for (const { name } of this.parts.list()) {
      const input = createReadStream(join(this.#options.folder, `${name}.ndjson`));
      for await (const text of createInterface({ input, crlfDelay: Number.POSITIVE_INFINITY })) {
        const line = parse(text);
        if (line !== undefined) yield line;
      }
    }
  }

  /** Like `lines`, but as raw chunks of many lines. */
  async *pieces(): AsyncGenerator<Buffer> {
    this.#hashLine();
    await this.flush();
    const first = this.parts.list()[0];
    let at: JournalPosition | undefined = first && { part: first.name, offset: 0 };
    while (at !== undefined) {
      const piece = await this.parts.read(at);
      if (piece !== undefined) yield piece.lines;
      at = piece?.next;
    }
  }

  /** `stoppedAt` lets readers tell the idle time after the last event from an outage. */
  async close(stoppedAt = this.#options.core.state.now): Promise<void> {
    this.#flushHistory();
    this.#hashLine({ stoppedAt });
    await this.flush();
    this.#isClosed = true;
    await this.#close();
  }
}

function parse(text: string): JournalLine | undefined {
  try {
    return JSON.parse(text) as JournalLine;
  } catch {
    return undefined;
  }
}
