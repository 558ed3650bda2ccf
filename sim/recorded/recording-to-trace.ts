import type { PartialConfig } from '../../core/config/options.ts';
import type { RecordedJob } from '../../core/jobs/recorded-job.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { type RecordedSession, type RecordedWork, sessionEndOf } from './merge-recordings.ts';

/** A trace, with the options that describe how it arrives and the cluster on which it ran. */
export interface TraceWithOptions {
  readonly trace: Trace;
  readonly options: PartialConfig;
}

/**
 * Converts recorded work into the simulator's input; undefined if it has no cells. If users always
 * waited for a reply, the recorded system's delays are subtracted from later submit times, which
 * leaves only the users' think times between cells.
 * @param jobsFrom when batch jobs arrive: at their `submission`, to be queued as the site does, or
 * when the site gave them a `kernel`, from which the recorded waits count
 */
export function recordedWorkToTrace(
  work: RecordedWork,
  name: string,
  jobsFrom: 'submission' | 'kernel' = 'kernel',
): TraceWithOptions | undefined {
  const loop = loopOf(work);
  const builder = new TraceBuilder();
  for (const session of work.sessions.values()) {
    if (session.job !== undefined && jobsFrom === 'submission') {
      addJob(builder, session, session.job);
      continue;
    }
    const { id, user, openedAt, need, gpuType, gpuMemoryMb, cells } = session;
    const times = { startMs: openedAt, endMs: openedAt };
    const handle = builder.addSession({ id, user, gpuType, ...times, shape: need, gpuMemoryMb });
    // Total delay that the recorded system has added to this session so far.
    let delayMs = 0;
    for (const { submittedAt, runMs, repliedAt, need: shape } of cells) {
      const submitMs = Math.max(openedAt, submittedAt - delayMs);
      builder.addCell({ session: handle, submitMs, durationMs: runMs, shape });
      if (loop === 'closed' && repliedAt !== -1) delayMs += repliedAt - submittedAt - runMs;
    }
    const lastReplyAt = cells.at(-1)?.repliedAt ?? -1;
    // A notebook can be closed before its last reply, whose delay must then not shorten it.
    const endMs = Math.max(sessionEndOf(session, work), loop === 'closed' ? lastReplyAt : -1);
    builder.setSessionEnd(handle, endMs - delayMs);
  }
  if (builder.cellCount === 0) return undefined;
  const trace = builder.build({ name, source: 'a recorded journal', endMs: work.endMs });
  return { trace, options: { loop, oversize: 'drop' } };
}

/** Leaves out a kernel that the job has given up before its cell was submitted. */
function addJob(builder: TraceBuilder, session: RecordedSession, job: RecordedJob): void {
  const { id, user, openedAt, gpuType, gpuMemoryMb, cells } = session;
  if (cells.length === 0) return;
  const { runMs, need: shape } = cells.at(-1)!;
  const startMs = Math.max(0, openedAt - job.queuedMs);
  const about = { id, user, gpuType, gpuMemoryMb, recordedJob: job };
  const handle = builder.addSession({ ...about, startMs, endMs: startMs + runMs });
  builder.addCell({ session: handle, submitMs: startMs, durationMs: runMs, shape });
}

/**
 * `closed` if users always waited for a reply before the next cell; `open` if cells queued up in
 * some kernel.
 */
function loopOf({ sessions }: RecordedWork): 'closed' | 'open' {
  const isQueued = [...sessions.values()].some(({ cells }) =>
    cells.some(({ submittedAt }, index) => {
      const before = cells[index - 1];
      return before !== undefined && (before.repliedAt === -1 || submittedAt < before.repliedAt);
    }),
  );
  return isQueued ? 'open' : 'closed';
}
