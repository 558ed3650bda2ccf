import type { RecordedJob } from '../../core/jobs/recorded-job.ts';
import type { PastCell, PastSession } from '../../core/record/recorded-run-history.ts';
import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import type { ResourceVector } from '../../core/state/resources.ts';

type CellRecord = Pick<
  PastCell,
  'session' | 'cell' | 'submittedAt' | 'endedAt' | 'need' | 'durationMs'
> & { readonly steps: readonly number[] };

/**
 * The notebooks and cells of one part of a journal, or of a run's reports. A `RecordedRunHistory` is
 * one.
 */
export interface Recording {
  /** ms since the epoch at which the recording's clock is 0 */
  readonly epochMs: number;
  readonly untilMs: number;
  readonly sessions: readonly PastSession[];
  readonly cells: Iterable<CellRecord>;
  /** by session number, as `measuredGpuMemoryOf` gives it; undefined if no GPU was shared */
  readonly gpuMemoryMb?: ReadonlyMap<number, number> | undefined;
}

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
  /** the most memory that the session's process held on one GPU; undefined if not measured */
  gpuMemoryMb: number | undefined;
  readonly job?: RecordedJob | undefined;
  readonly cells: RecordedCell[];
}

/** The workload of a live run: its sessions and their cells by session number, and its end time. */
export interface RecordedWork {
  readonly sessions: ReadonlyMap<number, RecordedSession>;
  /** time at which the recording of the live run ends, in ms since its start */
  readonly endMs: number;
}

/**
 * Joins recordings, oldest first, into one workload. A kernel or cell counts once even if it spans
 * several of them, as after a gateway restart. The first recording's sessions keep their numbers.
 * @param fromMs the moment, in ms since the epoch, before which work is left out, and from which
 * times count. By default they count from the first recording's epoch.
 */
export function mergeRecordings(recordings: readonly Recording[], fromMs?: number): RecordedWork {
  const originMs = fromMs ?? recordings[0]?.epochMs ?? 0;
  const sessions = new Map<number, RecordedSession>();
  /** the sessions that were still open at the end of an earlier recording */
  const kernels = new Map<string, RecordedSession>();
  const ids = new Set<string>();
  let unusedNumber = 0;
  let endMs = 0;
  for (const recording of recordings) {
    const shiftMs = recording.epochMs - originMs;
    const isTooEarly = (at: number): boolean => fromMs !== undefined && at + shiftMs < 0;
    endMs = Math.max(endMs, recording.untilMs + shiftMs);
    const here = new Map<number, RecordedSession>();
    for (const past of recording.sessions) {
      const key = kernelKey(recording, past);
      let session = kernels.get(key);
      kernels.delete(key);
      if (past.closedAt !== -1 && isTooEarly(past.closedAt)) {
        if (session !== undefined) sessions.delete(session.session);
        continue;
      }
      if (session === undefined) {
        const number = recording === recordings[0] ? past.session : unusedNumber;
        unusedNumber = Math.max(unusedNumber, number + 1);
        session = newSession(past, number, shiftMs, ids);
        sessions.set(number, session);
      }
      session.closedAt = past.closedAt === -1 ? -1 : past.closedAt + shiftMs;
      if (recording.gpuMemoryMb !== undefined) {
        const mb = recording.gpuMemoryMb.get(past.session) ?? 0;
        session.gpuMemoryMb = Math.max(session.gpuMemoryMb ?? 0, mb);
      }
      here.set(past.session, session);
    }
    addCells(recording, here, shiftMs, isTooEarly);
    for (const past of recording.sessions) {
      const session = here.get(past.session);
      if (session?.closedAt === -1) kernels.set(kernelKey(recording, past), session);
    }
  }
  for (const { cells } of sessions.values()) cells.sort((a, b) => a.submittedAt - b.submittedAt);
  return { sessions, endMs };
}

/** Identifies a kernel across recordings. Session numbers begin anew with each gateway. */
function kernelKey({ epochMs }: Recording, { isKnown, id, session }: PastSession): string {
  return isKnown ? id : `${epochMs}-${session}`;
}

function newSession(
  past: PastSession,
  session: number,
  shiftMs: number,
  takenIds: Set<string>,
): RecordedSession {
  const { user, need, gpuType, job } = past;
  const name = past.isKnown ? stripReplayPathAffixes(past.path) || past.id : `s${session}`;
  const id = takenIds.has(name) ? `${name}-${session}` : name;
  takenIds.add(id);
  const times = { openedAt: Math.max(0, past.openedAt + shiftMs), closedAt: -1 };
  return { session, id, user, ...times, need, gpuType, job, gpuMemoryMb: undefined, cells: [] };
}

function addCells(
  recording: Recording,
  sessions: ReadonlyMap<number, RecordedSession>,
  shiftMs: number,
  isTooEarly: (at: number) => boolean,
): void {
  const earlier = new Map<string, RecordedCell>();
  for (const [number, { cells }] of sessions)
    for (const cell of cells) earlier.set(`${number} ${cell.cell}`, cell);
  for (const past of recording.cells) {
    const session = sessions.get(past.session);
    if (session === undefined || isTooEarly(past.submittedAt)) continue;
    const { cell, need, endedAt } = past;
    const outcome =
      endedAt === -1
        ? { runMs: 0, repliedAt: -1 }
        : {
            runMs: past.durationMs ?? past.steps[CELL_STEP_INDEX.run]!,
            repliedAt: endedAt + shiftMs,
          };
    const known = earlier.get(`${past.session} ${cell}`);
    const submittedAt = Math.max(session.openedAt, past.submittedAt + shiftMs);
    if (known === undefined)
      session.cells.push({ session: session.session, cell, submittedAt, need, ...outcome });
    else if (endedAt !== -1) Object.assign(known, outcome);
  }
}

/** Strips the prefix and suffix that `nbos replay` adds to a notebook's path. */
export function stripReplayPathAffixes(path: string): string {
  return path.replace(/^replay\/(?:[^/]+\/)?(.*)\.ipynb$/, '$1');
}

/** When a session closed, or else the recording ended; never before its cells have run. */
export function sessionEndOf(
  { closedAt, openedAt, cells }: RecordedSession,
  work: RecordedWork,
): number {
  const end = closedAt === -1 ? work.endMs : closedAt;
  return cells.reduce(
    (max, { submittedAt, runMs }) => Math.max(max, submittedAt + runMs),
    Math.max(openedAt, end),
  );
}
