import type { ResourceVector } from '../../core/state/resources.ts';

/**
 * A workload in memory, as columns. Cells are grouped by session and in time order within each, so
 * the cells of session `s` are `sessions.firstCell[s] … sessions.firstCell[s + 1] - 1`. Sessions
 * are ordered by (start, id). Times are ms since the start of the trace. Never mutated once built.
 */
export interface Trace {
  readonly name: string;
  /** where the data comes from, one line; printed in reports */
  readonly source: string;
  readonly licence: string;
  /** SHA-256 over the columns: the identity of the workload in run.json and in result keys */
  readonly hash: string;
  /** end of the trace, ms: the last session's end, or the end of the window it was cut to */
  readonly endMs: number;
  /** offset in ms subtracted from the source's times; add it to restore them */
  readonly originMs: number;
  /** the distinct resource vectors; `shape` columns index this list */
  readonly shapes: readonly Readonly<ResourceVector>[];
  /** distinct names, indexed by the columns `gpuType`, `user`, …; index 0 is '' (not given) */
  readonly gpuTypes: readonly string[];
  readonly users: readonly string[];
  readonly models: readonly string[];
  readonly datasets: readonly string[];
  readonly sessions: SessionColumns;
  readonly cells: CellColumns;
}

export interface SessionColumns {
  readonly count: number;
  readonly ids: readonly string[];
  readonly startMs: Float64Array;
  readonly endMs: Float64Array;
  /**
   * Each session's resource request, as an index into `shapes`. The request is the maximum over the
   * session's cells, unless the source states a larger one.
   */
  readonly shape: Uint32Array;
  readonly gpuType: Uint16Array;
  readonly user: Uint32Array;
  /** index of each session's first cell, plus a final entry with the total number of cells */
  readonly firstCell: Uint32Array;
}

export interface CellColumns {
  readonly count: number;
  readonly submitMs: Float64Array;
  readonly durationMs: Float64Array;
  readonly shape: Uint32Array;
  /** mean utilisation of the cell's GPUs, %, 0 … 100; 255 is not given */
  readonly utilizationPct: Uint8Array;
  readonly model: Uint16Array;
  readonly dataset: Uint16Array;
  /** bytes of large state that the session holds after this cell; -1 is not given */
  readonly stateBytes: Float64Array;
  /** job names from the source; undefined if it has none besides the session ids */
  readonly jobs?: readonly string[] | undefined;
  /** each cell's priority from the source, 0 if not given; undefined if no cell has a priority */
  readonly priority?: readonly number[] | undefined;
  /** from submission to deadline, ms, -1 where there is none; undefined where no cell has one */
  readonly dueInMs?: readonly number[] | undefined;
}

/** Each cell's job name: from `cells.jobs`, or the session id if no session has several cells. */
export function jobNames({ sessions, cells }: Trace): readonly string[] | undefined {
  if (cells.jobs !== undefined) return cells.jobs;
  const names: string[] = [];
  for (let s = 0; s < sessions.count; s++) {
    const count = sessions.firstCell[s + 1]! - sessions.firstCell[s]!;
    if (count > 1) return undefined;
    if (count === 1) names.push(sessions.ids[s]!);
  }
  return names;
}

/** What an importer dropped, changed or found odd: a code, what it means, how often, an example. */
export interface ImportNote {
  readonly code: string;
  readonly message: string;
  readonly count: number;
  /** location of the first occurrence as file:row:column; '' for a note on the whole source */
  readonly first: string;
  /**
   * The GPU-hours that were dropped, clipped or estimated; `share` is their fraction of the total.
   */
  readonly gpuHours?: number;
  readonly share?: number;
}
