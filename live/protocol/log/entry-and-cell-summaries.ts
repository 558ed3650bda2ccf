import type { AbortEntry, CellTimings, KernelMeta, SubmitEntry } from './entries.ts';
import type { GracePeriod } from './silent-host-grace.ts';

/** A log entry summarized for the gateway, without state and request bodies. */
export type AppliedEntrySummary =
  /** Summarizes a CREATE or ANNOTATE entry, with the kernel's resulting metadata. */
  | { type: 'create'; meta: KernelMeta }
  | { type: 'submit'; cell: number; session: string; msgId: string; duplicate: boolean }
  | {
      type: 'start';
      cell: number;
      attempt: number;
      epoch: number;
      executor: number;
      /** The cell's execution count. Absent in version 0.2.0. */
      count?: number;
      /** Absent before version 0.4.0. */
      devices?: readonly number[];
      won: boolean;
      /** Number of the cell that is already running, if that is why the log refused this start. */
      running?: number;
    }
  | {
      type: 'end';
      cell: number;
      attempt: number;
      /**
       * False if the log ignored this END entry, as when another entry had already ended the cell.
       */
      won: boolean;
      executor: number;
      reply: { content: string; metadata: string };
      lastOutput: number;
      timings: CellTimings;
    }
  | { type: 'abort'; won: boolean; entry: AbortEntry }
  | { type: 'reset'; epoch: number }
  | { type: 'other' };

/** A waiting or running cell in a kernel's log, as reported to the gateway. */
export interface UnfinishedCellSummary {
  submit: SubmitEntry;
  /** Attempt number in the cell's START entry, or 0 while the cell waits. */
  attempt: number;
  executor: number;
  devices: readonly number[];
  count: number;
  /** When the cell was started, in ms since the epoch on the gateway's clock. */
  startedAt?: number;
  /** As in the cell's START entry. Absent before version 0.7.0. */
  patience?: GracePeriod;
  /** A cell before this one has failed, so it must not start. Absent before version 0.4.0. */
  isStopped?: boolean;
}

/** A finished or aborted cell, remembered so that a client that missed the reply can get it. */
export interface EndedCellSummary extends Pick<SubmitEntry, 'cell' | 'index'> {
  session: string;
  msgId: string;
  /**
   * Header of the execute_request as JSON text. A reply sent later needs it as its parent header.
   */
  header: string;
  count: number;
  /** The request had `stop_on_error: false`, so later cells run even if it failed. */
  goesOn?: boolean;
  /** Log index of the entry that finished or aborted the cell. */
  at?: number;
  entry: Extract<AppliedEntrySummary, { type: 'end' | 'abort' }>;
}

/** What the gateway knows of a kernel's undo history. */
export interface UndoHistorySizeReport {
  /** Total size of the variable files that only the undo history needs, not the current state. */
  historyBytes?: number | undefined;
  hasNamedStates?: boolean | undefined;
  /** The part of `historyBytes` that only unnamed states need. Agents of 0.3.0 do not report it. */
  unnamedBytes?: number | undefined;
}

/** Picks the history's fields out of a larger report. */
export function pickUndoHistorySizeReport({
  historyBytes,
  hasNamedStates,
  unnamedBytes,
}: UndoHistorySizeReport): UndoHistorySizeReport {
  return {
    ...(historyBytes && { historyBytes }),
    ...(hasNamedStates && { hasNamedStates }),
    ...(unnamedBytes && { unnamedBytes }),
  };
}
