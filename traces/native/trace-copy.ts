import { equalVectors, maxOf, type ResourceVector } from '../../core/state/resources.ts';
import type { Trace } from './trace.ts';
import type { CellInput, SessionInput, TraceBuilder } from './trace-builder.ts';

export interface SessionTimes {
  readonly startMs?: number;
  readonly endMs?: number;
}

/** Changes to apply when copying a session. Omitted fields keep the original session's values. */
export interface SessionChange extends SessionTimes {
  readonly id?: string;
  readonly user?: string;
  /** index in `trace.cells` of the first cell to copy; default: the session's first cell */
  readonly from?: number;
  /** index in `trace.cells` just after the last cell to copy; default: copy to the session's end */
  readonly to?: number;
  /** returns true for a cell between `from` and `to` that the copy leaves out */
  readonly skips?: (cell: number) => boolean;
  /** returns the submit time for the copy of a cell, given its index in the original trace */
  readonly submitMs?: (cell: number) => number;
  /** returns the run time for the copy of a cell, given its index in the original trace */
  readonly durationMs?: (cell: number) => number;
  /**
   * Keep the session's resource request even if the copied cells need less. Defaults to true if
   * `from` and `to` span all cells of the session.
   */
  readonly keepShape?: boolean;
}

/** Returns session `s` of a trace, without its shape, as an argument for `TraceBuilder.addSession`. */
export function sessionInputOf({ sessions, gpuTypes, users }: Trace, s: number): SessionInput {
  return {
    id: sessions.ids[s]!,
    startMs: sessions.startMs[s]!,
    endMs: sessions.endMs[s]!,
    gpuType: gpuTypes[sessions.gpuType[s]!]!,
    user: users[sessions.user[s]!]!,
    gpuMemoryMb: sessions.gpuMemoryMb?.[s],
    partition: sessions.partition?.[s],
    recordedJob: sessions.recordedJobs?.[s],
  };
}

/** Returns cell `c` of a trace as an argument for `TraceBuilder.addCell`, assigned to `session`. */
export function cellInputOf(
  trace: Trace,
  c: number,
  session: number,
  submitMs = trace.cells.submitMs[c]!,
  durationMs = trace.cells.durationMs[c]!,
): CellInput {
  const { cells, shapes, models, datasets } = trace;
  return {
    session,
    submitMs,
    durationMs,
    shape: shapes[cells.shape[c]!]!,
    utilizationPct: cells.utilizationPct[c]!,
    model: models[cells.model[c]!]!,
    dataset: datasets[cells.dataset[c]!]!,
    stateBytes: cells.stateBytes[c]!,
    job: cells.jobs?.[c] ?? '',
    priority: cells.priority?.[c],
    dueInMs: cells.dueInMs?.[c],
    hostCount: cells.hostCount?.[c],
    estimateMs: cells.estimateMs?.[c],
    recordedWaitMs: cells.recordedWaitMs?.[c],
  };
}

/** Builds a new trace from modified copies of another trace's sessions. */
export class TraceCopy {
  readonly #trace: Trace;
  readonly #builder: TraceBuilder;

  constructor(trace: Trace, builder: TraceBuilder) {
    this.#trace = trace;
    this.#builder = builder;
  }

  session(s: number, change: SessionChange): void {
    const { sessions, shapes } = this.#trace;
    const { from = sessions.firstCell[s]!, to = sessions.firstCell[s + 1]! } = change;
    const all = from === sessions.firstCell[s] && to === sessions.firstCell[s + 1];
    const shape = shapes[sessions.shape[s]!]!;
    const session = this.#builder.addSession({
      ...sessionInputOf(this.#trace, s),
      id: change.id ?? sessions.ids[s]!,
      startMs: change.startMs ?? sessions.startMs[s]!,
      endMs: change.endMs ?? sessions.endMs[s]!,
      user: change.user ?? this.#trace.users[sessions.user[s]!]!,
      ...((change.keepShape ?? all) ? { shape } : {}),
    });
    for (let c = from; c < to; c++) {
      if (change.skips?.(c)) continue;
      this.#builder.addCell(
        cellInputOf(this.#trace, c, session, change.submitMs?.(c), change.durationMs?.(c)),
      );
    }
  }

  /** Whether session `s` requests more resources than the maximum over its cells. */
  claimsMore(s: number): boolean {
    const { sessions, cells, shapes } = this.#trace;
    let max: Readonly<ResourceVector> = shapes[cells.shape[sessions.firstCell[s]!]!]!;
    for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
      max = maxOf(max, shapes[cells.shape[c]!]!);
    }
    return !equalVectors(max, shapes[sessions.shape[s]!]!);
  }

  /**
   * Builds the new trace.
   * @param what description of the change, appended to the trace's `source`; '' for none
   * @param fromMs the time in the original trace that is time 0 in the copy
   */
  build(what: string, endMs?: number, fromMs = 0): Trace {
    const { name, source, licence, originMs } = this.#trace;
    return this.#builder.build({
      name,
      source: what === '' ? source : `${source}; ${what}`,
      licence,
      originMs: originMs + fromMs,
      ...(endMs === undefined ? {} : { endMs }),
    });
  }
}
