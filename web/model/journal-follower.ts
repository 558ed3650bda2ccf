import { NbosError } from '../../core/errors.ts';
import type { JournalLine } from '../../core/record/journal.ts';
import type { WhatIfBasis } from '../../sim/recorded/what-if-input.ts';
import { cellsOfNotebook, joinSegments } from './cells-across-parts.ts';
import { chartSeriesOf, type HistorySegment, segmentStartMs } from './chart-series.ts';
import {
  defaultChartSpanMs,
  type LongWait,
  type WhatIfAnswer,
  type WhatIfScenario,
} from './chart-types.ts';
import { LoadedJournalPart } from './journal-part.ts';
import { longestWaits } from './longest-waits.ts';
import type { PageToWorkerMessage, WorkerToPageMessage } from './messages.ts';
import { type JournalSource, type PartAtMoment, PastReader } from './past-views.ts';
import { recentActivityOf } from './recent-activity.ts';
import type { ActivityEvent, DashboardView } from './view-types.ts';
import { simulateWhatIf, whatIfBasisOfJournal } from './what-if.ts';

/**
 * What the web worker provides to the Follower: journal access, a clock and a channel to the page.
 */
export interface JournalFollowerOptions extends JournalSource {
  readonly notify: (message: WorkerToPageMessage) => void;
  /** Returns the current time on the browser's clock, in ms since the epoch. */
  readonly now: () => number;
  /** Fetches the workload and options of a finished run. Without it, a what-if uses the journal. */
  readonly basis?: () => Promise<WhatIfBasis>;
}

/**
 * The newest file of the gateway's journal (its log of scheduler events), which is still growing.
 */
interface Live {
  readonly name: string;
  readonly part: LoadedJournalPart;
}

const VIEW_MS = 200;
const CHART_MS = 2_000;

/**
 * The dashboard's model. It follows a system's journal, and sends the page views of the cluster
 * (now or at a past moment) and chart data. It has no browser dependencies: the worker injects
 * them.
 */
export class JournalFollower {
  readonly #options: JournalFollowerOptions;
  readonly #past: PastReader;
  #live: Live | undefined;
  /** chart data of the older files of the gateway's journal, by file name */
  readonly #stretches = new Map<string, HistorySegment>();
  /** the activity of the same files, by file name, oldest first */
  readonly #happenings = new Map<string, readonly ActivityEvent[]>();
  /** the gateway's clock minus this machine's, in ms */
  #aheadMs = Number.NEGATIVE_INFINITY;
  #isOver = false;
  /** true if the chart's time span may need older journal parts that are not loaded yet */
  #isLacking = false;
  /** true once the journal stream has reached the present; earlier views would be stale */
  #isCurrent = false;
  #wanted: WhatIfScenario | undefined;
  #whatIfAbort = new AbortController();
  #chosen = '';
  #moment = -1;
  #chosenSpanMs = 0;
  /** the end of the chart's time range; undefined while the range follows the present */
  #untilMs: number | undefined;
  /** when the selected notebook was opened, in ms since the epoch */
  #openedAt = Number.POSITIVE_INFINITY;
  #waits: readonly LongWait[] = [];
  #isLoading = false;
  #isBuildingView = false;
  #changedAt = 0;
  #shownAt = Number.NEGATIVE_INFINITY;
  #chartedAt = Number.NEGATIVE_INFINITY;

  constructor(options: JournalFollowerOptions) {
    this.#options = options;
    this.#past = new PastReader(options);
  }

  /**
   * Applies newly streamed lines of the gateway's journal. `name` is the file that they come from.
   */
  take(name: string, lines: readonly JournalLine[]): void {
    for (const line of lines)
      if (line.t === 'start') {
        this.#archive();
        // Drop the previous journal part first. If opening the new part throws, its lines must not
        // be applied to the previous part's state.
        this.#live = undefined;
        this.#live = {
          name,
          part: new LoadedJournalPart(line),
        };
        this.#options.notify({ trouble: '' });
      } else this.#step(line);
    const part = this.#live?.part;
    if (part === undefined) return;
    const ahead = part.epochMs + part.at - this.#options.now();
    this.#aheadMs = Math.max(this.#aheadMs, ahead);
    this.#changedAt = this.#options.now();
  }

  #step(line: JournalLine): void {
    try {
      this.#live?.part.take(line);
    } catch (error) {
      if (!(error instanceof NbosError)) throw error;
      // Ignore the rest of this journal file. The next one can be read without it.
      this.#live = undefined;
      const trouble = `The journal is inconsistent: ${error.message}. Updates will resume shortly.`;
      this.#options.notify({ trouble });
    }
  }

  /** Saves the chart data of the current journal file, before the next file replaces that file. */
  #archive(): void {
    if (this.#live === undefined) return;
    const { name, part } = this.#live;
    this.#keep(name, part);
  }

  #keep(name: string, part: LoadedJournalPart | undefined): void {
    this.#stretches.set(name, part?.stretch() ?? EMPTY);
    const { happenings = [] } = part?.view(part.at, true) ?? {};
    this.#happenings.set(name, happenings.toReversed());
  }

  /** Marks the run as finished, which freezes "now" at its last event. */
  end(): void {
    this.#isLacking ||= !this.#isOver;
    this.#isOver = true;
    this.#isCurrent = true;
    this.#options.notify({ isOver: true });
  }

  /** Handles a heartbeat: it carries the gateway's clock, and means the stream has caught up. */
  heartbeat(gatewayMs: number): void {
    this.#aheadMs = gatewayMs - this.#options.now();
    this.#isCurrent = true;
  }

  asked({ chosen, moment, span, wanted }: PageToWorkerMessage): void {
    if (wanted !== undefined) {
      void this.#try(wanted);
      return;
    }
    this.#chosen = chosen ?? this.#chosen;
    this.#chosenSpanMs = span ?? this.#chosenSpanMs;
    this.#moment = moment ?? this.#moment;
    this.#changedAt = this.#options.now();
    this.#shownAt = Number.NEGATIVE_INFINITY;
    if (span !== undefined) {
      this.#isLacking = true;
      this.#chartedAt = Number.NEGATIVE_INFINITY;
    }
    if (span !== undefined || moment === -1) this.#moveRange(undefined);
  }

  get #spanMs(): number {
    return this.#chosenSpanMs || defaultChartSpanMs(this.#isOver);
  }

  #moveRange(untilMs: number | undefined): void {
    if (untilMs === this.#untilMs) return;
    this.#untilMs = untilMs;
    this.#isLacking = true;
    this.#chartedAt = Number.NEGATIVE_INFINITY;
  }

  /**
   * Centres the chart's time range on the selected moment if that lies outside it. The range stays
   * put otherwise, or the slider would move under the pointer.
   */
  #keepMomentInRange(part: LoadedJournalPart): void {
    const nowMs = this.#nowOf(part);
    const untilMs = this.#untilMs ?? nowMs;
    if (this.#moment >= untilMs - this.#spanMs && this.#moment <= untilMs) return;
    const centred = this.#moment + this.#spanMs / 2;
    this.#moveRange(centred < nowMs ? centred : undefined);
  }

  /**
   * Sends the page a new cluster view and chart if they are due. Call it several times a second.
   */
  async tick(): Promise<void> {
    const now = this.#options.now();
    const part = this.#live?.part;
    if (part === undefined || !this.#isCurrent) return;
    if (this.#moment === -1) this.#showNow(part, now);
    else {
      this.#keepMomentInRange(part);
      await this.#showPast();
    }
    const isStale = !this.#isOver && now - this.#chartedAt >= CHART_MS;
    if (isStale || this.#chartedAt === Number.NEGATIVE_INFINITY) this.#draw(now);
    if (this.#isLacking) void this.#load();
  }

  #showNow(part: LoadedJournalPart, now: number): void {
    // Refresh every second even without events, because elapsed times keep growing.
    const isDue = this.#changedAt >= this.#shownAt || now - this.#shownAt >= 1_000;
    if (!isDue || now - this.#shownAt < VIEW_MS) return;
    this.#shownAt = now;
    const at = this.#nowOf(part) - part.epochMs;
    this.#show({ part, at }, false);
  }

  /** Sends the page a view, with the selected notebook's cells from all loaded journal parts. */
  #show({ part, at }: PartAtMoment, isPast: boolean): void {
    const view = part.view(at, isPast);
    const { openedAt = Number.POSITIVE_INFINITY } =
      view.notebooks.find(({ id }) => id === this.#chosen) ?? {};
    this.#isLacking ||= openedAt < this.#openedAt;
    this.#openedAt = openedAt;
    const happenings = this.#withEarlier(view);
    const ofChosen = this.#chosen !== '' && this.#ofChosen(view, part.stretch(at));
    this.#options.notify({ view: { ...view, ...ofChosen, happenings } });
  }

  /** `shown` is the journal part of the view, up to its moment. */
  #ofChosen(view: DashboardView, shown: HistorySegment): Pick<DashboardView, 'cells' | 'closed'> {
    const chosen = this.#chosen;
    const earlier = [...this.#stretches.values()].filter(
      (each) => segmentStartMs(each) < segmentStartMs(shown),
    );
    const stretches = [...earlier, shown];
    const cells = cellsOfNotebook(chosen, stretches);
    if (view.notebooks.some(({ id }) => id === chosen)) return { cells };
    const known = stretches
      .flatMap(({ sessions }) => sessions)
      .findLast(({ id, isKnown }) => isKnown && id === chosen);
    return { cells, closed: known && { id: chosen, path: known.path, user: known.user } };
  }

  /** Continues a view's activity into the earlier journal files, as those from before a restart. */
  #withEarlier({ happenings, at }: DashboardView): ActivityEvent[] {
    const firstAt = happenings.at(-1)?.at ?? at;
    const earlier = [...this.#happenings.values()]
      .filter((all) => all.length > 0 && all.at(-1)!.at < firstAt)
      .sort((a, b) => a[0]!.at - b[0]!.at);
    return recentActivityOf(
      [...earlier.flat(), ...happenings.toReversed()],
      ({ outcome }) => outcome,
    ).reverse();
  }

  /**
   * Sends the page a view of the selected past moment, once per selection. If the selection changes
   * several times while a view is being built, only the last one is built next.
   */
  async #showPast(): Promise<void> {
    if (this.#isBuildingView || this.#shownAt !== Number.NEGATIVE_INFINITY) return;
    this.#isBuildingView = true;
    this.#shownAt = this.#options.now();
    try {
      const read = await this.#past.at(this.#moment);
      if (read !== undefined && this.#moment !== -1) this.#show(read, true);
    } finally {
      this.#isBuildingView = false;
    }
  }

  /** The current time on the gateway's clock, in ms since the epoch. */
  #nowOf({ epochMs, at }: LoadedJournalPart): number {
    const last = epochMs + at;
    return this.#isOver ? last : Math.max(last, this.#options.now() + this.#aheadMs);
  }

  #draw(now: number): void {
    this.#chartedAt = now;
    if (this.#live === undefined) return;
    const { stretches, fromMs, untilMs } = this.#shown(this.#live);
    const joined = joinSegments(stretches);
    const chart = chartSeriesOf(joined, fromMs, untilMs);
    if (!this.#isLoading) this.#waits = longestWaits(joined, fromMs, untilMs);
    const reachesEnd = this.#untilMs === undefined;
    const isLoading = this.#isLoading || this.#isLacking;
    this.#options.notify({ chart: { ...chart, waits: this.#waits, reachesEnd, isLoading } });
  }

  /** All loaded chart data, and the time range to draw. */
  #shown({ name, part }: Live) {
    const nowMs = this.#nowOf(part);
    const untilMs = this.#untilMs ?? nowMs;
    const known = new Map(this.#stretches).set(name, part.stretch(nowMs - part.epochMs));
    const stretches = [...known.values()];
    const starts = stretches.flatMap(({ epochMs, samples: [first] }) =>
      first === undefined ? [] : [epochMs + first.at],
    );
    const fromMs = Math.min(untilMs - 1, Math.max(untilMs - this.#spanMs, Math.min(...starts)));
    return { stretches, fromMs, untilMs };
  }

  /** Runs a what-if simulation. A newer request cancels an older one. */
  async #try(wanted: WhatIfScenario): Promise<void> {
    this.#wanted = wanted;
    if (this.#live === undefined || this.#isLoading) return;
    this.#whatIfAbort.abort();
    this.#whatIfAbort = new AbortController();
    const { signal } = this.#whatIfAbort;
    const answer = await this.#answer(wanted, this.#live, signal).catch((error: Error) =>
      refusal(`${error.message}. ${error instanceof NbosError ? error.hint : ''}`),
    );
    if (!signal.aborted) this.#options.notify({ answer });
  }

  async #answer(wanted: WhatIfScenario, live: Live, signal: AbortSignal): Promise<WhatIfAnswer> {
    if (this.#isOver && this.#options.basis !== undefined)
      return simulateWhatIf(wanted, await this.#options.basis(), signal);
    const { stretches, fromMs } = this.#shown(live);
    const basis = whatIfBasisOfJournal(stretches, fromMs, live.part);
    return basis
      ? simulateWhatIf(wanted, basis, signal)
      : refusal('No cell was recorded in this period.');
  }

  /** Fetches the journal parts that the chart or the selected notebook still lacks, newest first. */
  async #load(): Promise<void> {
    if (this.#isLoading) return;
    this.#isLacking = false;
    this.#isLoading = true;
    try {
      for (let next = await this.#missing(); next !== undefined; next = await this.#missing()) {
        const part = await this.#past.whole(next);
        this.#keep(next, part);
        this.#shownAt = Number.NEGATIVE_INFINITY;
        this.#draw(this.#options.now());
      }
    } catch {
      // The gateway is unreachable. The next change of the time span retries.
    } finally {
      this.#isLoading = false;
      this.#draw(this.#options.now());
      if (this.#wanted !== undefined) void this.#try(this.#wanted);
    }
  }

  async #missing(): Promise<string | undefined> {
    const parts = await this.#options.list();
    const endMs = this.#untilMs ?? (this.#live === undefined ? 0 : this.#nowOf(this.#live.part));
    const since = Math.min(endMs - this.#spanMs, this.#openedAt);
    return parts.findLast(({ name }, index) => {
      const untilMs = parts[index + 1]?.fromMs ?? Number.POSITIVE_INFINITY;
      return name !== this.#live?.name && !this.#stretches.has(name) && untilMs > since;
    })?.name;
  }
}

function refusal(trouble: string): WhatIfAnswer {
  return { kind: 'refused', trouble };
}

const EMPTY: HistorySegment = { epochMs: 0, samples: [], cells: [], sessions: [] };
