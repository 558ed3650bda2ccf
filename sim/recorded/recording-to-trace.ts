import type { PartialConfig } from '../../core/config/options.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { type RecordedWork, sessionEndOf } from './merge-recordings.ts';

/** A trace, with the options that describe how it arrives and the cluster on which it ran. */
export interface TraceWithOptions {
  readonly trace: Trace;
  readonly options: PartialConfig;
}

/**
 * Converts recorded work into the simulator's input; undefined if it has no cells. If users always
 * waited for a reply, the recorded system's delays are subtracted from later submit times, which
 * leaves only the users' think times between cells.
 */
export function recordedWorkToTrace(
  work: RecordedWork,
  name: string,
): TraceWithOptions | undefined {
  const loop = loopOf(work);
  const builder = new TraceBuilder();
  for (const session of work.sessions.values()) {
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
