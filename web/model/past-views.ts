import { timeOfLine } from '../../core/record/history/reader.ts';
import type { JournalLine, JournalStart } from '../../core/record/journal.ts';
import { LoadedJournalPart } from './journal-part.ts';

/** One file ("part") of the gateway's journal of scheduler events, as GET /nbos/parts lists it. */
export interface JournalPartInfo {
  readonly name: string;
  /** when the journal part begins, in ms since the epoch */
  readonly fromMs: number;
}

/** Lists and fetches the files ("parts") of the gateway's journal of scheduler events. */
export interface JournalSource {
  /** Lists the journal's parts, oldest first. */
  readonly list: () => Promise<readonly JournalPartInfo[]>;
  readonly lines: (part: string) => Promise<JournalLine[]>;
}

/** The journal part being shown, and how far it has been read. */
interface Opened {
  readonly name: string;
  readonly start: JournalStart;
  /** the journal lines after `start` */
  readonly lines: readonly JournalLine[];
  /** index in `lines` of the next line to read */
  next: number;
  readonly part: LoadedJournalPart;
}

/** A journal part that has been read up to the time `at`, in ms since its epoch. */
export interface PartAtMoment {
  readonly part: LoadedJournalPart;
  readonly at: number;
}

/** Reads the journal up to past moments. Moving forward in time continues the previous reading. */
export class PastReader {
  readonly #source: JournalSource;
  #opened: Opened | undefined;

  constructor(source: JournalSource) {
    this.#source = source;
  }

  /**
   * Reads up to `momentMs` (ms since the epoch), or to the journal's start if that is later.
   * Undefined if the journal has no usable file.
   */
  async at(momentMs: number): Promise<PartAtMoment | undefined> {
    const parts = await this.#source.list();
    const info = parts.findLast(({ fromMs }) => fromMs <= momentMs) ?? parts[0];
    if (info === undefined) return undefined;
    let opened = this.#opened;
    // The newest journal part keeps growing, so fetch it again once all its lines have been read.
    const isAtEnd = opened?.next === opened?.lines.length;
    if (opened?.name !== info.name || (isAtEnd && info === parts.at(-1)))
      opened = await this.#open(info.name);
    else if (opened.part.epochMs + opened.part.at > momentMs)
      opened = { ...opened, next: 0, part: new LoadedJournalPart(opened.start) };
    this.#opened = opened;
    if (opened === undefined) return undefined;
    const { part, lines } = opened;
    const at = momentMs - part.epochMs;
    for (; opened.next < lines.length; opened.next++) {
      const line = lines[opened.next]!;
      if (line.t !== 'history' && (timeOfLine(line) ?? 0) > Math.max(at, part.at)) break;
      part.take(line);
    }
    return { part, at: Math.max(at, part.at) };
  }

  /** Fetches the journal part `name` and reads it to its end. */
  async whole(name: string): Promise<LoadedJournalPart | undefined> {
    const opened = await this.#open(name);
    for (const line of opened?.lines ?? []) opened?.part.take(line);
    return opened?.part;
  }

  async #open(name: string): Promise<Opened | undefined> {
    const [start, ...lines] = await this.#source.lines(name);
    if (start?.t !== 'start') return undefined;
    return { name, start, lines, next: 0, part: new LoadedJournalPart(start) };
  }
}
