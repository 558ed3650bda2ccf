import type { AbortEntry, CellTimings, KernelMeta, SubmitEntry } from './entries.ts';

/** A log entry summarized for the gateway, without state and request bodies. */
export type AppliedEntry =
  /** the first entry, or one that annotates the kernel */
  | { type: 'create'; meta: KernelMeta }
  | { type: 'submit'; cell: number; session: string; msgId: string; duplicate: boolean }
  | {
      type: 'start';
      cell: number;
      attempt: number;
      epoch: number;
      executor: number;
      won: boolean;
      /** The cell that is already running, if that is why this START was ignored. */
      running?: number;
    }
  | {
      type: 'end';
      cell: number;
      attempt: number;
      /** False if the END was ignored, as when another entry had already decided the cell. */
      won: boolean;
      executor: number;
      reply: { content: string; metadata: string };
      lastOutput: number;
      timings: CellTimings;
    }
  | { type: 'abort'; won: boolean; entry: AbortEntry }
  | { type: 'reset'; epoch: number }
  | { type: 'other' };

export interface OpenCell {
  submit: SubmitEntry;
  /** 0 until a START is committed */
  attempt: number;
  executor: number;
  devices: readonly number[];
  count: number;
  /** From the cell's START. */
  startedAt?: number;
}

export interface DecidedCell {
  cell: number;
  session: string;
  msgId: string;
  /** header of the request as JSON text, the parent of a late reply */
  header: string;
  count: number;
  /** The request had `stop_on_error: false`, so later cells run even if it failed. */
  goesOn?: boolean;
  /** index in the log at which it was decided */
  at?: number;
  entry: Extract<AppliedEntry, { type: 'end' | 'abort' }>;
}

/** What the gateway knows of a kernel's undo history. */
export interface HistoryReport {
  /** Size of the blob files that only past states use. */
  historyBytes?: number | undefined;
  hasNamedStates?: boolean | undefined;
}

/** Picks the history's fields out of a larger report. */
export function historyOf({ historyBytes, hasNamedStates }: HistoryReport): HistoryReport {
  return { ...(historyBytes && { historyBytes }), ...(hasNamedStates && { hasNamedStates }) };
}
