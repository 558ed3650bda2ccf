import type { RecordLine } from '../../core/record/history.ts';
import type { JournalLine, JournalStart } from '../../core/record/journal.ts';
import {
  type PageLine,
  type Part,
  recordedPart,
  recordUnlessRepeated,
  repeatedPart,
} from './part.ts';
import type { View } from './view.ts';

/** A part of the gateway's journal, as GET /nbos/parts lists it. */
export interface PartInfo {
  readonly name: string;
  /** ms since the epoch at which it begins */
  readonly fromMs: number;
}

/** Where parts of the journal come from. */
export interface JournalSource {
  /** oldest first */
  readonly list: () => Promise<readonly PartInfo[]>;
  readonly lines: (part: string) => Promise<PageLine[]>;
}

/** The journal part being shown, and the replay position in it. */
interface Opened {
  readonly name: string;
  readonly start: JournalStart | RecordLine;
  /** the lines after `start` that are to be replayed; none for a record */
  readonly lines: readonly JournalLine[];
  /** index of the next line */
  next: number;
  readonly part: Part;
}

/**
 * Shows past moments by replaying the journal part that contains them. Moving forward in time
 * continues the previous replay.
 *
 * `ownEpochMs` is the epoch of the part that the page follows. The server has written or checked
 * the parts of that epoch. Other parts may come from another scheduler version, so they are
 * verified first, and shown from their record if this scheduler cannot reproduce them.
 */
export class Past {
  readonly #options: JournalSource;
  #opened: Opened | undefined;

  constructor(options: JournalSource) {
    this.#options = options;
  }

  /** The cluster at that moment, ms since the epoch; undefined when the journal does not reach it. */
  async at(momentMs: number, chosen: string, ownEpochMs: number): Promise<View | undefined> {
    const parts = await this.#options.list();
    const info = parts.findLast(({ fromMs }) => fromMs <= momentMs) ?? parts[0];
    if (info === undefined) return undefined;
    let opened = this.#opened;
    // The last part keeps growing, so fetch it again once the cached copy is used up.
    const isAtEnd = opened?.start.t === 'start' && opened.next === opened.lines.length;
    if (opened?.name !== info.name || (isAtEnd && info === parts.at(-1)))
      opened = await this.#open(info.name, ownEpochMs);
    else if (opened.start.t === 'start' && opened.part.epochMs + opened.part.at > momentMs)
      opened = { ...opened, next: 0, part: repeatedPart(opened.start) };
    this.#opened = opened;
    if (opened === undefined) return undefined;
    const { part, lines, start } = opened;
    const at = momentMs - part.epochMs;
    for (; opened.next < lines.length; opened.next++) {
      const line = lines[opened.next]!;
      if (line.t === 'event' && line.event.at > at) break;
      part.take(line);
    }
    const earliest = start.t === 'record' ? start.history.fromMs : part.at;
    return part.view({ at: Math.max(at, earliest), isPast: true, chosen });
  }

  /** A whole part, replayed. */
  async whole(name: string, ownEpochMs: number): Promise<Part | undefined> {
    const opened = await this.#open(name, ownEpochMs);
    for (const line of opened?.lines ?? []) opened?.part.take(line);
    return opened?.part;
  }

  async #open(name: string, ownEpochMs: number): Promise<Opened | undefined> {
    const [first, ...rest] = await this.#options.lines(name);
    if (first?.t !== 'start' && first?.t !== 'record') return undefined;
    const lines = rest as JournalLine[];
    const isForeign = first.t === 'start' && first.epochMs !== ownEpochMs;
    const start = (isForeign ? await recordUnlessRepeated(first, lines) : undefined) ?? first;
    return start.t === 'record'
      ? { name, start, lines: [], next: 0, part: recordedPart(start) }
      : { name, start, lines, next: 0, part: repeatedPart(start) };
  }
}
