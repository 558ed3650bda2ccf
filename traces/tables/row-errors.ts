import { type ErrorCode, NbosError } from '../../core/errors.ts';

const ROW_HINT = 'Correct it, or leave such rows out with --bad-rows drop.';

/** An error that affects only one row of a table, element of a JSON list or file of a folder. */
export class RowError extends NbosError {
  /** location of the error, as file:line:column */
  readonly where: string;
  readonly what: string;
  /** the error's message without the offending value, so that similar errors count as one kind */
  readonly sort: string;

  constructor(code: ErrorCode, where: string, what: string, sort = what, hint = ROW_HINT) {
    super(code, `${where}: ${what}`, hint);
    this.where = where;
    this.what = what;
    this.sort = sort;
  }
}

/** One kind of error in a table's rows, with the number of rows that have it. */
export interface CountedRowError {
  readonly code: ErrorCode;
  readonly message: string;
  readonly count: number;
  /** file:line:column of the first error of this kind */
  readonly first: string;
  /** advice to the user, if there is better advice than to correct or drop the row */
  readonly hint?: string;
}

/** Handles unreadable rows: either aborts the import at the first, or skips and counts them. */
export class RowErrorList {
  readonly #goesOn: boolean;
  readonly #sorts = new Map<string, CountedRowError>();

  constructor(goesOn: boolean) {
    this.#goesOn = goesOn;
  }

  /** Counts a row's error if rows may be skipped. Rethrows in all other cases. */
  take(error: unknown): void {
    if (!this.#goesOn || !(error instanceof RowError)) throw error;
    // In JSON the location is a path: strip its indexes, so that similar errors are grouped.
    const column = error.where.slice(error.where.lastIndexOf(':') + 1).replaceAll(/\[\d+\]/g, '[]');
    const isWholeLine = /(?<!:\d+):\d+$/.test(error.where);
    const key = `${error.code}/${isWholeLine ? '' : column}/${error.sort}`;
    const { count = 0, first = error.where } = this.#sorts.get(key) ?? {};
    const message = this.#sorts.get(key)?.message ?? error.what;
    const advice = error.hint === ROW_HINT ? {} : { hint: error.hint };
    this.#sorts.set(key, { code: error.code, message, count: count + 1, first, ...advice });
  }

  /**
   * Runs `read` on one element of a JSON list, and treats an error like that of a bad table row.
   */
  attempt(read: () => void): void {
    try {
      read();
    } catch (error) {
      this.take(error);
    }
  }

  /** The errors counted so far, one entry per kind, most frequent first. */
  list(): CountedRowError[] {
    return [...this.#sorts.values()].sort((a, b) => b.count - a.count);
  }
}
