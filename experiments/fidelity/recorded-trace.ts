import type { History, PastCell } from '../../core/record/history.ts';
import { STEP } from '../../core/state/execution.ts';
import { copyVector, type ResourceVector } from '../../core/state/resources.ts';
import { TraceBuilder } from '../../traces/native/build.ts';
import type { Trace } from '../../traces/native/trace.ts';

/** One cell execution of a recorded live run: its resource request and its times. */
export interface RecordedCell {
  readonly session: number;
  /** the cell's sequence number within its kernel, as the journal's events give it */
  readonly cell: number;
  readonly submittedAt: number;
  readonly need: Readonly<ResourceVector>;
  /** how long the cell's code ran; 0 if the cell has not ended */
  runMs: number;
  /** time of the cell's reply, ms; -1 if the cell has not been answered */
  repliedAt: number;
}

/** One notebook session of a recorded live run, with its cells. */
export interface RecordedSession {
  readonly session: number;
  readonly id: string;
  readonly user: string;
  readonly openedAt: number;
  closedAt: number;
  readonly need: Readonly<ResourceVector>;
  readonly gpuType: string;
  readonly cells: RecordedCell[];
}

/** The workload of a live run: its sessions and their cells by session number, and its end time. */
export interface RecordedWork {
  readonly sessions: ReadonlyMap<number, RecordedSession>;
  /** time at which the recording of the live run ends, in ms since its start */
  readonly endMs: number;
}

/** Extracts the workload (sessions, cells and run times) from the recorded history of a run. */
export function recordedWork(history: History): RecordedWork {
  const sessions = new Map<number, RecordedSession>();
  const taken = new Set<string>();
  for (const past of history.sessions) {
    const { session, user, openedAt, closedAt, need, gpuType } = past;
    const name = past.isKnown ? notebookName(past.path) || past.id : `s${session}`;
    const id = taken.has(name) ? `${name}-${session}` : name;
    taken.add(id);
    sessions.set(session, { session, id, user, openedAt, closedAt, need, gpuType, cells: [] });
  }
  for (const past of history.cells) sessions.get(past.session)?.cells.push(recordedCell(past));
  for (const { cells } of sessions.values()) cells.sort((a, b) => a.submittedAt - b.submittedAt);
  return { sessions, endMs: history.untilMs };
}

export function recordedCell(past: PastCell): RecordedCell {
  const { session, cell, submittedAt, need, steps, endedAt: repliedAt } = past;
  const runMs = repliedAt === -1 ? 0 : steps[STEP.run]!;
  return { session, cell, submittedAt, need, runMs, repliedAt };
}

/** Strips the prefix and suffix that `nbos replay` adds to a notebook's path. */
export function notebookName(path: string): string {
  return path.replace(/^replay\/(?:[^/]+\/)?(.*)\.ipynb$/, '$1');
}

/**
 * Converts a recorded workload into a trace whose session and cell indexes match the journal's
 * events, so that a replay can produce reports. Unused indexes get empty sessions and cells.
 */
export function indexedTrace(work: RecordedWork, name: string): Trace {
  const count = Math.max(-1, ...work.sessions.keys()) + 1;
  const shapes: ResourceVector[] = [];
  const shapeOf = (need: Readonly<ResourceVector>): number => {
    const same = (each: ResourceVector): boolean =>
      JSON.stringify(each) === JSON.stringify(copyVector(need));
    const known = shapes.findIndex(same);
    return known >= 0 ? known : shapes.push(copyVector(need)) - 1;
  };
  const none = shapeOf({ cpuMillis: 0, memoryMb: 0, gpuMillis: 0, vramMb: 0 });
  const users = [''];
  const gpuTypes = [''];
  const numberIn = (list: string[], word: string): number =>
    list.includes(word) ? list.indexOf(word) : list.push(word) - 1;
  const rows: { submit: number; duration: number; shape: number }[] = [];
  const sessions = Array.from({ length: count }, (_, number) => {
    const session = work.sessions.get(number);
    const firstCell = rows.length;
    for (const { cell, submittedAt, need, runMs } of session?.cells ?? []) {
      while (rows.length < firstCell + cell) rows.push({ submit: 0, duration: 0, shape: none });
      rows[firstCell + cell] = { submit: submittedAt, duration: runMs, shape: shapeOf(need) };
    }
    return {
      id: session?.id ?? '',
      startMs: session?.openedAt ?? 0,
      endMs: session === undefined ? 0 : endOf(session, work),
      shape: session === undefined ? none : shapeOf(session.need),
      gpuType: numberIn(gpuTypes, session?.gpuType ?? ''),
      user: numberIn(users, session?.user ?? ''),
      firstCell,
    };
  });
  return {
    name,
    source: 'a recorded journal',
    licence: 'not stated',
    hash: workloadTrace(work, name)?.hash ?? '',
    endMs: work.endMs,
    originMs: 0,
    shapes,
    gpuTypes,
    users,
    models: [''],
    datasets: [''],
    sessions: {
      count,
      ids: sessions.map(({ id }) => id),
      startMs: Float64Array.from(sessions, ({ startMs }) => startMs),
      endMs: Float64Array.from(sessions, ({ endMs }) => endMs),
      shape: Uint32Array.from(sessions, ({ shape }) => shape),
      gpuType: Uint16Array.from(sessions, ({ gpuType }) => gpuType),
      user: Uint32Array.from(sessions, ({ user }) => user),
      firstCell: Uint32Array.from([...sessions.map(({ firstCell }) => firstCell), rows.length]),
    },
    cells: {
      count: rows.length,
      submitMs: Float64Array.from(rows, ({ submit }) => submit),
      durationMs: Float64Array.from(rows, ({ duration }) => duration),
      shape: Uint32Array.from(rows, ({ shape }) => shape),
      utilizationPct: new Uint8Array(rows.length).fill(255),
      model: new Uint16Array(rows.length),
      dataset: new Uint16Array(rows.length),
      stateBytes: new Float64Array(rows.length).fill(-1),
    },
  };
}

function endOf({ closedAt, openedAt, cells }: RecordedSession, work: RecordedWork): number {
  const end = closedAt === -1 ? work.endMs : closedAt;
  return Math.max(openedAt, end, ...cells.map(({ submittedAt, runMs }) => submittedAt + runMs));
}

/**
 * `closed` if users always waited for a reply before the next cell; `open` if cells queued up in
 * some kernel.
 */
export function loopOf({ sessions }: RecordedWork): 'closed' | 'open' {
  const isQueued = [...sessions.values()].some(({ cells }) =>
    cells.some(({ submittedAt }, index) => {
      const before = cells[index - 1];
      return before !== undefined && (before.repliedAt === -1 || submittedAt < before.repliedAt);
    }),
  );
  return isQueued ? 'open' : 'closed';
}

/**
 * Converts a recorded workload into a trace for the simulator; undefined if it has no sessions.
 * With `loop` 'closed' (users wait for each reply), the live system's delays are subtracted from
 * later submit times, which leaves only the users' think times between cells. `sessionMb` is each
 * session's memory, for a run on shared GPUs.
 */
export function workloadTrace(
  work: RecordedWork,
  name: string,
  loop: 'closed' | 'open' = 'open',
  sessionMb?: ReadonlyMap<number, number>,
): Trace | undefined {
  if (work.sessions.size === 0) return undefined;
  // A recorded run time includes the slowdown by neighbours, which must not be added again.
  const load = sessionMb && { utilizationPct: 0 };
  const builder = new TraceBuilder();
  for (const session of work.sessions.values()) {
    const { id, user, openedAt, need, gpuType, cells } = session;
    // Total delay that the live system has added to this session so far.
    let delayMs = 0;
    const times = cells.map(({ submittedAt, runMs, repliedAt }) => {
      const submitMs = Math.max(openedAt, submittedAt - delayMs);
      if (loop === 'closed' && repliedAt !== -1) delayMs += repliedAt - submittedAt - runMs;
      return submitMs;
    });
    const endMs = endOf(session, work) - delayMs;
    const gpuMemoryMb = sessionMb && (sessionMb.get(session.session) ?? 0);
    const handle = builder.addSession({
      id,
      user,
      gpuType,
      startMs: openedAt,
      endMs,
      shape: need,
      gpuMemoryMb,
    });
    cells.forEach(({ runMs: durationMs, need: shape }, index) => {
      builder.addCell({ session: handle, submitMs: times[index]!, durationMs, shape, ...load });
    });
  }
  return builder.build({ name, source: 'a recorded journal', endMs: work.endMs });
}
