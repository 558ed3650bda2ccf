import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { HistoryLineWriter } from '../../../core/record/history/line-writer.ts';
import type { HistoryChange, HistorySource } from '../../../core/record/history/lines.ts';
import {
  JOURNAL_VERSION,
  type JournalLine,
  type JournalSessionLine,
  type JournalStart,
} from '../../../core/record/journal.ts';
import { journalFileName } from '../../../live/gateway/index.ts';

/** A part ends after this many lines, so that the page finds any moment quickly. */
const PART_LINES = 50_000;
const LINES_PER_WRITE = 2_000;

/** The run whose history is written, and the names behind its numbers. */
export interface ViewedRun extends Pick<JournalStart, 'policy' | 'config' | 'epochMs'> {
  /** undefined for a session whose name was withheld */
  sessionLine(session: number): JournalSessionLine | undefined;
  /** undefined for a host that is known by its number */
  hostName(host: number): string | undefined;
}

/** Writes a run's history lines into a folder, as the parts of a journal without events. */
export class HistoryPartWriter {
  /** Takes the run's records. What it gets before `begin` describes the start of the first part. */
  readonly records = new HistoryLineWriter((line) => this.#take(line));
  readonly #folder: string;
  readonly #run: ViewedRun;
  #source: HistorySource | undefined;
  #file = '';
  #fromMs = 0;
  #lastAt = 0;
  #pending: string[] = [];
  /** the number of lines that the current part may still take */
  #room = 0;
  /** the sessions and hosts that the current part has named */
  readonly #sessions = new Set<number>();
  readonly #hosts = new Set<number>();

  constructor(folder: string, run: ViewedRun) {
    this.#folder = folder;
    this.#run = run;
  }

  get hasBegun(): boolean {
    return this.#source !== undefined;
  }

  begin(at: number, source: HistorySource): void {
    const { policy, config, epochMs } = this.#run;
    this.#source = source;
    this.#fromMs = at;
    this.#lastAt = at;
    this.#file = join(this.#folder, `${journalFileName(epochMs, at)}.ndjson`);
    this.#sessions.clear();
    this.#hosts.clear();
    const header = this.records.header(at, source);
    // Each part repeats all that is open, so a crowded cluster gets longer parts.
    this.#room = Math.max(PART_LINES, 10 * header.lines.length);
    this.#write({ t: 'start', v: JOURNAL_VERSION, policy, config, epochMs });
    for (const line of header.lines) this.#name(line);
    this.#write(header);
  }

  /** Call it before the lines of a later time than all earlier ones. */
  beginNextPartIfFull(): void {
    if (this.#room > 0 || this.#lastAt === this.#fromMs) return;
    this.#flush();
    this.begin(this.#lastAt, this.#source!);
  }

  /** `untilMs` is the end of the run. */
  close(untilMs: number): void {
    this.#write({ t: 'totals', at: Math.max(untilMs, this.#lastAt) });
    this.#flush();
  }

  #take(line: HistoryChange): void {
    if (!this.hasBegun) return;
    this.#name(line);
    this.#write(line);
    this.#lastAt = line.at;
    this.#room--;
  }

  #name(line: HistoryChange): void {
    if (line.t === 'notebook' && !this.#sessions.has(line.session)) {
      this.#sessions.add(line.session);
      const named = this.#run.sessionLine(line.session);
      if (named !== undefined) this.#write(named);
    } else if (line.t === 'host-state' && !this.#hosts.has(line.host)) {
      this.#hosts.add(line.host);
      const id = this.#run.hostName(line.host);
      if (id !== undefined) this.#write({ t: 'host', host: line.host, id });
    }
  }

  #write(line: JournalLine): void {
    if (this.#pending.push(JSON.stringify(line)) >= LINES_PER_WRITE) this.#flush();
  }

  #flush(): void {
    if (this.#pending.length > 0) appendFileSync(this.#file, `${this.#pending.join('\n')}\n`);
    this.#pending = [];
  }
}
