import type { AbortEntry, CellTimings, KernelMeta, SubmitEntry } from './entries.ts';

/** Entries as the gateway needs them: states and bodies of requests left out. */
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
      /** the cell that runs instead, when it lost to one */
      running?: number;
    }
  | {
      type: 'end';
      cell: number;
      attempt: number;
      /** false when something else had decided the cell before */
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
  /** as its START says */
  startedAt?: number;
}

export interface DecidedCell {
  cell: number;
  session: string;
  msgId: string;
  /** header of the request as JSON text, the parent of a late reply */
  header: string;
  count: number;
  /** its request said `stop_on_error: false`: cells behind it run although it failed */
  goesOn?: boolean;
  /** index in the log at which it was decided */
  at?: number;
  entry: Extract<AppliedEntry, { type: 'end' | 'abort' }>;
}
