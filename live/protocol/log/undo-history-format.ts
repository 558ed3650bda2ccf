import { assertSupportedVersion } from '../../../util/files/format-version.ts';
import { type CellSender, SENDER_KINDS } from './cell-sender.ts';
import type { Delta, HistoryLimits, StateUnit } from './entries.ts';
import { isDelta, isHistoryLimits } from './entry-validation.ts';
import { hasShape, isArrayOf, isCount, isText, optional } from './type-guards.ts';

/**
 * Format version of the undo history inside a kernel's state. It is versioned separately, so that
 * agents without undo can still read the snapshots of their peers during a rolling upgrade.
 */
export const HISTORY_FORMAT = 1;

/** Describes the cell that produced a state in the undo history. */
export interface StateOrigin {
  /** Execution count of the cell that produced the state; 0 for the initial empty state. */
  readonly count: number;
  /** The beginning of the cell's first line of code. */
  readonly code: string;
  /** The first few variables that the cell created, changed or deleted. */
  readonly changed: readonly string[];
  /** Absent in states from releases up to 0.8.0. */
  readonly sender?: CellSender;
}

/**
 * Metadata of a kernel's state: its size, unreplicated variables and reasons to keep its process.
 */
export type StateMetadata = Omit<Delta, 'units' | 'dropped'>;

/** Identifies a past state in the undo history by the cells around it and an optional name. */
export interface StateLabel extends StateOrigin {
  /**
   * Execution count of the last cell after which the variables were in this state, or -1 if the
   * kernel has restarted since.
   */
  readonly last: number;
  /** Notebook cell id of the cell that ran right after this state; '' if unknown. */
  readonly nextCellId: string;
  /** The name that the user gave this state with `%keep`. A named state is never evicted. */
  readonly name?: string;
  /** When a state that a shutdown has named expires, in ms since the epoch. */
  readonly until?: number;
}

/** A kernel's undo history as plain data, for Raft snapshots and the object store. */
export interface StoredHistory {
  readonly v: number;
  readonly limits: HistoryLimits;
  readonly head: StateOrigin;
  /**
   * The past states, oldest first. Each is stored as a reverse diff (`back`), which recreates the
   * state when applied to the next newer state.
   */
  readonly states: readonly (StateLabel & { readonly back: Delta })[];
}

const SENDER = {
  kind: (kind: unknown) => SENDER_KINDS.some((each) => each === kind),
  session: isText,
};
const ORIGIN = {
  count: isCount,
  code: isText,
  changed: (all: unknown) => isArrayOf(all, isText),
  sender: optional((sender) => hasShape(sender, SENDER)),
};
const STATE = {
  ...ORIGIN,
  last: Number.isSafeInteger,
  nextCellId: isText,
  name: optional(isText),
  until: optional(Number.isFinite),
  back: isDelta,
};

/** Whether a value is a valid stored undo history. @throws NbosError format-version if too new */
export function isHistory(value: unknown): value is StoredHistory {
  assertSupportedVersion("a kernel's undo history", value, HISTORY_FORMAT);
  return hasShape(value, {
    limits: isHistoryLimits,
    head: (head) => hasShape(head, ORIGIN),
    states: (states) => isArrayOf(states, (state) => hasShape(state, STATE)),
  });
}

/** All groups of variables in a snapshot: the current groups, then those kept for `%undo`. */
export function currentAndHistoryUnits(state: {
  readonly units: readonly StateUnit[];
  readonly history?: StoredHistory | undefined;
}): StateUnit[] {
  return [...state.units, ...(state.history?.states.flatMap(({ back }) => back.units) ?? [])];
}
