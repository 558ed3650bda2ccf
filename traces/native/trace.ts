import type { RecordedJob } from '../../core/jobs/recorded-job.ts';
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
  /** SHA-256 of the sessions and cells. Identifies the workload in run.json and cached results. */
  readonly hash: string;
  /** end of the trace, ms: the last session's end, or the end of the window it was cut to */
  readonly endMs: number;
  /** ms subtracted from the original file's timestamps; add it to a trace time to restore them */
  readonly originMs: number;
  /**
   * The distinct resource requests (CPU, memory, GPUs, VRAM) of the trace. `sessions.shape` and
   * `cells.shape` hold indexes into this list.
   */
  readonly shapes: readonly Readonly<ResourceVector>[];
  /** distinct GPU type names, which `sessions.gpuType` indexes; index 0 is '' (not given) */
  readonly gpuTypes: readonly string[];
  /** distinct user names, which `sessions.user` indexes; index 0 is '' (not given) */
  readonly users: readonly string[];
  /** distinct ML model names, which `cells.model` indexes; index 0 is '' (not given) */
  readonly models: readonly string[];
  /** distinct data set names, which `cells.dataset` indexes; index 0 is '' (not given) */
  readonly datasets: readonly string[];
  readonly sessions: SessionColumns;
  readonly cells: CellColumns;
}

/** Stands in `SessionColumns.gpuMemoryMb` for a session whose GPU memory is unknown. */
export const UNKNOWN_MB = -1;

/** A trace's notebook sessions as parallel arrays, with one entry per session. */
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
  /**
   * The most memory, in MB, that each session uses on one GPU, or UNKNOWN_MB. Unlike the request's
   * `vramMb`, it is what the session really takes. Undefined if it is unknown for every session.
   */
  readonly gpuMemoryMb?: readonly number[] | undefined;
  /** the partition to which each session is confined, or '' for none; undefined if none has one */
  readonly partition?: readonly string[] | undefined;
  /**
   * For a job of `nbos run`, how its site queued it; null for any other session. Only a workload
   * that is read from a journal has this, and no such workload is stored.
   */
  readonly recordedJobs?: readonly (RecordedJob | null)[] | undefined;
}

/** A trace's cell executions as parallel arrays, with one entry per cell. */
export interface CellColumns {
  readonly count: number;
  readonly submitMs: Float64Array;
  readonly durationMs: Float64Array;
  readonly shape: Uint32Array;
  /** each cell's mean GPU utilisation in percent, 0 … 100; 255 means unknown */
  readonly utilizationPct: Uint8Array;
  readonly model: Uint16Array;
  readonly dataset: Uint16Array;
  /** size in bytes of the session's large variables after each cell has run; -1 means unknown */
  readonly stateBytes: Float64Array;
  /** each cell's job name in the imported log; undefined if only the session ids name the jobs */
  readonly jobs?: readonly string[] | undefined;
  /** each cell's priority from the source, 0 if not given; undefined if no cell has a priority */
  readonly priority?: readonly number[] | undefined;
  /**
   * Time from each cell's submission to its deadline, or -1 for a cell without a deadline. The
   * array is undefined if no cell has a deadline.
   */
  readonly dueInMs?: readonly number[] | undefined;
  /** the number of hosts on which each job ran in its log; undefined if no job had several */
  readonly hostCount?: readonly number[] | undefined;
  /**
   * The run time that the scheduler expects of each cell, or -1 for its true run time. Undefined if
   * no cell has an estimate.
   */
  readonly estimateMs?: readonly number[] | undefined;
  /** how long each job waited in its log, or -1 if that is unknown; undefined if it is for all */
  readonly recordedWaitMs?: readonly number[] | undefined;
}

/** The partition to which session `s` is confined, if any. */
export function partitionOf({ sessions }: Trace, s: number): string | undefined {
  return sessions.partition?.[s] || undefined;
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

/**
 * A warning from a trace import about data that was dropped, changed or looks wrong, with the
 * number of occurrences and the location of the first.
 */
export interface ImportNote {
  readonly code: string;
  readonly message: string;
  readonly count: number;
  /** location of the first occurrence as file:row:column; '' for a note on the whole source */
  readonly first: string;
  /** GPU-hours of the jobs or cells that this warning reports as dropped, clipped or estimated */
  readonly gpuHours?: number;
  /** `gpuHours` as a fraction of all GPU-hours in the imported file */
  readonly share?: number;
}
