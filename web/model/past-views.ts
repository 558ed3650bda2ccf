import type { JournalLine, JournalStart } from '../../core/record/journal.ts';
import type { HistoryViewMessage } from '../../core/record/recorded-run-history.ts';
import {
  type DashboardJournalLine,
  historyIfReplayDiverges,
  type LoadedJournalPart,
  recordedJournalPart,
  replayedJournalPart,
} from './journal-part.ts';
import type { DashboardView } from './view-types.ts';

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
  readonly lines: (part: string) => Promise<DashboardJournalLine[]>;
}

/** The journal part being shown, and the replay position in it. */
interface Opened {
  readonly name: string;
  readonly start: JournalStart | HistoryViewMessage;
  /** the journal lines to replay after `start`; empty if the part is shown without a replay */
  readonly lines: readonly JournalLine[];
  /** index in `lines` of the next journal line to replay */
  next: number;
  readonly part: LoadedJournalPart;
}

/**
 * Builds views of past moments by replaying the journal file that contains each moment. Moving
 * forward in time continues the previous replay.
 *
 * The methods' `ownEpochMs` is the start time of the scheduler that the page follows. Its files are
 * trusted, because the server wrote or checked them. Other files may come from another scheduler
 * version, so they are verified first; if their replay differs, their recorded outcomes are shown.
 */
export class PastViewBuilder {
  readonly #options: JournalSource;
  #opened: Opened | undefined;

  constructor(options: JournalSource) {
    this.#options = options;
  }

  /**
   * The view of the cluster at `momentMs` (ms since the epoch), or at the journal's start if that
   * is later. Undefined if the journal has no usable file.
   */
  async at(
    momentMs: number,
    chosen: string,
    ownEpochMs: number,
  ): Promise<DashboardView | undefined> {
    const parts = await this.#options.list();
    const info = parts.findLast(({ fromMs }) => fromMs <= momentMs) ?? parts[0];
    if (info === undefined) return undefined;
    let opened = this.#opened;
    // The newest journal part keeps growing, so fetch it again once all cached lines are replayed.
    const isAtEnd = opened?.start.t === 'start' && opened.next === opened.lines.length;
    if (opened?.name !== info.name || (isAtEnd && info === parts.at(-1)))
      opened = await this.#open(info.name, ownEpochMs);
    else if (opened.start.t === 'start' && opened.part.epochMs + opened.part.at > momentMs)
      opened = { ...opened, next: 0, part: replayedJournalPart(opened.start) };
    this.#opened = opened;
    if (opened === undefined) return undefined;
    const { part, lines, start } = opened;
    const at = momentMs - part.epochMs;
    for (; opened.next < lines.length; opened.next++) {
      const line = lines[opened.next]!;
      if ((line.t === 'event' ? line.event.at : 'at' in line ? line.at : 0) > at) break;
      part.take(line);
    }
    const earliest = start.t === 'record' ? start.history.fromMs : part.at;
    return part.view({ at: Math.max(at, earliest), isPast: true, chosen });
  }

  /** Fetches the journal part `name` and replays it to its end. */
  async whole(name: string, ownEpochMs: number): Promise<LoadedJournalPart | undefined> {
    const opened = await this.#open(name, ownEpochMs);
    for (const line of opened?.lines ?? []) opened?.part.take(line);
    return opened?.part;
  }

  async #open(name: string, ownEpochMs: number): Promise<Opened | undefined> {
    const [first, ...rest] = await this.#options.lines(name);
    if (first?.t !== 'start' && first?.t !== 'record') return undefined;
    const lines = rest as JournalLine[];
    const isForeign = first.t === 'start' && first.epochMs !== ownEpochMs;
    const start = (isForeign ? await historyIfReplayDiverges(first, lines) : undefined) ?? first;
    return start.t === 'record'
      ? { name, start, lines: [], next: 0, part: recordedJournalPart(start) }
      : { name, start, lines, next: 0, part: replayedJournalPart(start) };
  }
}
