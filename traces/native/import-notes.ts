import { formatShortNumber } from '../../util/text/text-table.ts';
import type { ImportNote, Trace } from './trace.ts';

const GPU_MILLI_MS_PER_HOUR = 3_600_000_000;
/**
 * Once an import has this many distinct warnings, warnings about further GPU resource or label
 * names are merged instead of being listed name by name.
 */
const MAX_NOTES = 50;

/**
 * The ways in which an import can alter the source's GPU-hours: the wording for the note, and
 * whether those GPU-hours are missing from the resulting trace (`isLost`).
 */
const CHANGES = {
  dropped: { words: 'are left out', isLost: true },
  clipped: { words: 'are clipped off', isLost: true },
  cut: { words: 'are in jobs that are recorded only in part', isLost: false },
  estimated: { words: 'are estimated', isLost: false },
  rejected: { words: 'can never run', isLost: false },
} as const;

/**
 * GPU time of the source file that the import dropped, shortened, estimated or found unrunnable.
 */
export interface GpuTimeChangedByImport {
  readonly change: keyof typeof CHANGES;
  /** text for the user that says which jobs or cells are affected, and why */
  readonly what: string;
  /** the affected GPU time in milli-GPUs × ms; 'unknown' is estimated from the average cell */
  readonly amount: number | 'all' | 'unknown';
}

export function importNoteText({ code, message, count, first }: ImportNote): string {
  // A note about the whole file has no location.
  const places = first === '' ? '' : ` (${formatShortNumber(count)}, first: ${first})`;
  return `${code}: ${message}${places}`;
}

/**
 * Whether an import warning says that some share of the trace's GPU-hours was dropped or changed.
 * Reports show such warnings prominently.
 */
export function isChangedWorkNote(text: string): boolean {
  return / % of the GPU-hours \(/.test(text);
}

/** The work of all cells, in thousandths of a GPU times ms. */
export function totalCellGpuMillisMs({ cells, shapes }: Trace): number {
  let sum = 0;
  for (let c = 0; c < cells.count; c++)
    sum += shapes[cells.shape[c]!]!.gpuMillis * cells.durationMs[c]!;
  return sum;
}

/** Formats a share as a percentage, without ever rounding it to 0 or 100 %. */
export function percentText(share: number): string {
  if (share > 0 && share < 0.001) return 'less than 0.1 %';
  if (share < 1 && share > 0.999) return 'more than 99.9 %';
  return `${Number((share * 100).toFixed(1))} %`;
}

type Note = Omit<ImportNote, 'code' | 'count'> & { count: number };

/**
 * Collects the warnings (notes) of a trace import about data that was dropped, changed or looks
 * wrong. Warnings with the same code are merged and counted.
 */
export class ImportNoteList {
  /**
   * The import warnings so far, keyed by warning code. A warning about one particular name, such as
   * a GPU resource, is keyed by the code, a space and that name.
   */
  readonly #notes = new Map<string, Note>();
  /**
   * The GPU time that each import warning affects, by warning code. `weigh` later writes these
   * amounts into the warnings' messages, as percentages of all GPU-hours.
   */
  readonly #changes = new Map<string, GpuTimeChangedByImport>();
  /** the codes of the warnings that mean another demand for GPUs than the source has */
  readonly #demandChanges = new Set<string>();

  /**
   * Counts an occurrence of the note `code`. Only the first call's `message` and location (`first`)
   * are kept.
   */
  add(code: string, message: string, first: string, count = 1): void {
    const note = this.#notes.get(code);
    if (note === undefined) this.#notes.set(code, { message, count, first });
    else note.count += count;
  }

  /**
   * Counts an import warning about one particular name, such as an unknown GPU resource. Each name
   * gets its own warning, whose text is the quoted name followed by `message`.
   */
  addForName(code: string, name: string, message: string, first: string): void {
    const shown = JSON.stringify(name.slice(0, 80));
    const hasRoom = this.#notes.size < MAX_NOTES || this.#notes.has(`${code} ${shown}`);
    const subject = hasRoom ? shown : 'a further name';
    this.add(`${code} ${subject}`, `${subject} ${message}`, first);
  }

  /** Discards all notes, for an importer that starts over with another file. */
  clear(): void {
    this.#notes.clear();
    this.#changes.clear();
    this.#demandChanges.clear();
  }

  /** Adds the messages and counts of another list. */
  addAll(other: ImportNoteList): void {
    for (const [key, { message, first, count }] of other.#notes)
      this.add(key, message, first, count);
    for (const code of other.#demandChanges) this.#demandChanges.add(code);
  }

  /** Records an assumption about the whole file. */
  assume(code: string, message: string): void {
    this.add(code, message, '');
  }

  /**
   * Counts an import warning about column `c` of a table row. For speed, the location
   * (file:line:column) is formatted only for the warning's first occurrence.
   */
  at(code: string, message: string, row: { where(c: number): string }, c: number): void {
    const note = this.#notes.get(code);
    if (note === undefined) this.#notes.set(code, { message, count: 1, first: row.where(c) });
    else note.count++;
  }

  /** Restores a note that an earlier import saved. */
  restore({ code, ...note }: ImportNote): void {
    this.#notes.set(code, note);
  }

  /**
   * Records how much GPU time the import warning `code` affects, and how (for example, 'dropped').
   * Does nothing if that warning was never added.
   */
  concerns(
    code: string,
    change: GpuTimeChangedByImport['change'],
    amount: GpuTimeChangedByImport['amount'],
  ): void {
    const note = this.#notes.get(code);
    if (note === undefined) return;
    this.#changes.set(code, { change, what: note.message, amount });
    if (CHANGES[change].isLost && amount !== 0) this.changesDemand(code);
  }

  /**
   * Records that the warning `code` means another demand for GPUs than the source has. Does nothing
   * if that warning was never added.
   */
  changesDemand(code: string): void {
    if (this.#notes.has(code)) this.#demandChanges.add(code);
  }

  /** The warnings that `changesDemand` has marked, largest share of the GPU-hours first. */
  demandChanges(): ImportNote[] {
    return this.list().filter(({ code }) => this.#demandChanges.has(code));
  }

  /**
   * Rewrites each import warning that affects GPU time (see `concerns`) to state its percentage of
   * the source file's GPU-hours. `kept` is the trace that the import produced.
   */
  weigh(kept: Trace): void {
    if (this.#changes.size === 0) return;
    const all = totalCellGpuMillisMs(kept);
    const amountOf = (code: string, { amount }: GpuTimeChangedByImport): number => {
      if (amount !== 'unknown') return amount === 'all' ? all : amount;
      return (all * this.#notes.get(code)!.count) / Math.max(1, kept.cells.count);
    };
    let total = all;
    for (const [code, work] of this.#changes)
      if (CHANGES[work.change].isLost) total += amountOf(code, work);
    const hours = (amount: number): string => formatShortNumber(amount / GPU_MILLI_MS_PER_HOUR);
    for (const [code, work] of this.#changes) {
      const amount = amountOf(code, work);
      const note = this.#notes.get(code)!;
      if (amount === 0) {
        Object.assign(note, {
          message: `${work.what}, with no GPU-hours, ${CHANGES[work.change].words}`,
        });
        continue;
      }
      const share = amount / total;
      const basis = work.amount === 'unknown' ? ', if they are as large as the average job' : '';
      const message =
        `${percentText(share)} of the GPU-hours (${hours(amount)} of ${hours(total)}${basis}) ` +
        `${CHANGES[work.change].words}: ${work.what}`;
      const gpuHours = amount / GPU_MILLI_MS_PER_HOUR;
      Object.assign(note, { message, gpuHours, share });
    }
    this.#changes.clear();
  }

  /** All notes, sorted by the share of GPU-hours that they affect, largest first. */
  list(): ImportNote[] {
    return sortNotesByShare(
      Array.from(this.#notes, ([key, note]) => ({ code: key.split(' ')[0]!, ...note })),
    );
  }
}

export function sortNotesByShare<N extends ImportNote>(notes: readonly N[]): N[] {
  return [...notes].sort((a, b) => (b.share ?? -1) - (a.share ?? -1));
}
