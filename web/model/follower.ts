import { NbosError } from '../../core/errors.ts';
import type { JournalLine } from '../../core/record/journal.ts';
import type { WhatIf } from './chart.ts';
import { linesOf, type Stretch } from './lines.ts';
import type { FromWorker, ToWorker } from './messages.ts';
import { type PageLine, type Part, recordedPart, repeatedPart } from './part.ts';
import { type JournalSource, Past } from './past.ts';
import { tryOut } from './what-if.ts';

export interface FollowerOptions extends JournalSource {
  readonly tell: (message: FromWorker) => void;
  /** ms since the epoch on this machine's clock */
  readonly now: () => number;
}

/** The part of the journal that grows. */
interface Live {
  readonly name: string;
  readonly part: Part;
}

const VIEW_MS = 200;
const CHART_MS = 2_000;

/**
 * Follows a system by the lines of its journal, and tells the page what to show: the cluster now or
 * at a moment of the past, and the lines of the chart. Knows no browser: the worker gives it all.
 */
export class Follower {
  readonly #options: FollowerOptions;
  readonly #past: Past;
  #live: Live | undefined;
  /** parts that are over or were loaded, by name */
  readonly #stretches = new Map<string, Stretch>();
  /** the gateway's clock less this machine's, ms */
  #aheadMs = Number.NEGATIVE_INFINITY;
  #isOver = false;
  /** earlier parts may be wanted */
  #isLacking = false;
  /** the page is up to date: before that it would show what is long over */
  #isCurrent = false;
  #wanted: WhatIf | undefined;
  #chosen = '';
  #moment = -1;
  #spanMs = 0;
  #isLoading = false;
  #isLooking = false;
  #changedAt = 0;
  #shownAt = Number.NEGATIVE_INFINITY;
  #chartedAt = Number.NEGATIVE_INFINITY;

  constructor(options: FollowerOptions) {
    this.#options = options;
    this.#past = new Past(options);
  }

  /** The next lines of the journal, all of one part. */
  take(name: string, lines: readonly PageLine[]): void {
    for (const line of lines)
      if (line.t === 'start' || line.t === 'record') {
        this.#archive();
        // A part that this page cannot read must not go on with the books of the part before.
        this.#live = undefined;
        this.#live = { name, part: line.t === 'start' ? repeatedPart(line) : recordedPart(line) };
        this.#options.tell({ trouble: '' });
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
      // The next part begins with the books as they are.
      this.#live = undefined;
      const trouble = `The journal contradicts itself: ${error.message}. This page goes on soon.`;
      this.#options.tell({ trouble });
    }
  }

  /** What is left of a part when its books are no longer needed. */
  #archive(): void {
    if (this.#live === undefined) return;
    const { name, part } = this.#live;
    this.#stretches.set(name, part.stretch());
  }

  /** The run has ended: its last moment is now. */
  end(): void {
    this.#isOver = true;
    this.#isCurrent = true;
    this.#options.tell({ isOver: true });
  }

  /** The gateway has told the time of its clock, and that nothing more is on its way. */
  beat(gatewayMs: number): void {
    this.#aheadMs = gatewayMs - this.#options.now();
    this.#isCurrent = true;
  }

  asked({ chosen, moment, span, wanted }: ToWorker): void {
    if (wanted !== undefined) {
      void this.#try(wanted);
      return;
    }
    this.#chosen = chosen ?? this.#chosen;
    this.#spanMs = span ?? this.#spanMs;
    this.#moment = moment ?? this.#moment;
    this.#changedAt = this.#options.now();
    this.#shownAt = Number.NEGATIVE_INFINITY;
    if (span !== undefined) this.#isLacking = true;
  }

  /** To be called several times a second: shows what has changed. */
  async turn(): Promise<void> {
    const now = this.#options.now();
    const part = this.#live?.part;
    if (part === undefined || !this.#isCurrent) return;
    if (this.#moment === -1) this.#showNow(part, now);
    else await this.#showPast(part);
    if (now - this.#chartedAt >= CHART_MS) this.#draw(now);
    if (this.#isLacking) void this.#load();
  }

  #showNow(part: Part, now: number): void {
    // Cells that run or wait grow older without an event.
    const isDue = this.#changedAt >= this.#shownAt || now - this.#shownAt >= 1_000;
    if (!isDue || now - this.#shownAt < VIEW_MS) return;
    this.#shownAt = now;
    const at = this.#nowOf(part) - part.epochMs;
    this.#options.tell({ view: part.look({ at, isPast: false, chosen: this.#chosen }) });
  }

  /** Shows the wanted moment, once; while one is looked for, only the last wish counts. */
  async #showPast({ epochMs }: Part): Promise<void> {
    if (this.#isLooking || this.#shownAt !== Number.NEGATIVE_INFINITY) return;
    this.#isLooking = true;
    this.#shownAt = this.#options.now();
    try {
      const view = await this.#past.at(this.#moment, this.#chosen, epochMs);
      if (view !== undefined && this.#moment !== -1) this.#options.tell({ view });
    } finally {
      this.#isLooking = false;
    }
  }

  /** The moment at the gateway, ms since the epoch. */
  #nowOf({ epochMs, at }: Part): number {
    const last = epochMs + at;
    return this.#isOver ? last : Math.max(last, this.#options.now() + this.#aheadMs);
  }

  #draw(now: number): void {
    this.#chartedAt = now;
    if (this.#live === undefined) return;
    const { stretches, fromMs, untilMs } = this.#shown(this.#live);
    const chart = linesOf(stretches, fromMs, untilMs);
    this.#options.tell({ chart: { ...chart, isLoading: this.#isLoading || this.#isLacking } });
  }

  /** All that is known of the wanted span. */
  #shown({ name, part }: Live) {
    const untilMs = this.#nowOf(part);
    const known = new Map(this.#stretches).set(name, part.stretch(untilMs - part.epochMs));
    const stretches = [...known.values()];
    const starts = stretches.flatMap(({ epochMs, samples: [first] }) =>
      first === undefined ? [] : [epochMs + first.at],
    );
    const fromMs = Math.min(untilMs - 1, Math.max(untilMs - this.#spanMs, Math.min(...starts)));
    return { stretches, fromMs, untilMs };
  }

  /** Tries another cluster on the same work; a newer wish ends an older one. */
  async #try(wanted: WhatIf): Promise<void> {
    this.#wanted = wanted;
    if (this.#live === undefined || this.#isLoading) return;
    const { policy, config } = this.#live.part;
    const { stretches: parts, fromMs, untilMs } = this.#shown(this.#live);
    const mostHosts = Math.max(...parts.map((part) => part.mostHosts ?? 0));
    const reality = { parts, fromMs, untilMs, policy, config, mostHosts };
    const answer = await tryOut(wanted, reality, async () => {
      await new Promise((resolve) => setTimeout(resolve));
      return this.#wanted === wanted;
    });
    if (answer !== undefined) this.#options.tell({ answer });
  }

  /** Loads the parts that the chart lacks, newest first. */
  async #load(): Promise<void> {
    if (this.#isLoading) return;
    this.#isLacking = false;
    this.#isLoading = true;
    try {
      for (let next = await this.#missing(); next !== undefined; next = await this.#missing()) {
        const part = await this.#past.whole(next, this.#live?.part.epochMs ?? -1);
        this.#stretches.set(next, part?.stretch() ?? EMPTY);
        this.#draw(this.#options.now());
      }
    } catch {
      // The gateway does not answer: the next wish begins again.
    } finally {
      this.#isLoading = false;
      this.#draw(this.#options.now());
      if (this.#wanted !== undefined) void this.#try(this.#wanted);
    }
  }

  async #missing(): Promise<string | undefined> {
    const parts = await this.#options.list();
    const since = (this.#live === undefined ? 0 : this.#nowOf(this.#live.part)) - this.#spanMs;
    return parts.findLast(({ name }, index) => {
      const untilMs = parts[index + 1]?.fromMs ?? Number.POSITIVE_INFINITY;
      return name !== this.#live?.name && !this.#stretches.has(name) && untilMs > since;
    })?.name;
  }
}

const EMPTY: Stretch = { epochMs: 0, samples: [], cells: [], sessions: [] };
