import { seededGenerator } from '../random.ts';
import type { Trace } from './trace.ts';
import { TraceBuilder } from './trace-builder.ts';
import { TraceCopy } from './trace-copy.ts';

const DAY_MS = 86_400_000;
const MAX_SHIFT_MS = 7_200_000;

/** Groups sessions by user. A session without a user counts as a user of its own. */
export function sessionsByUser({ sessions }: Trace): number[][] {
  const byUser = new Map<number, number[]>();
  for (let s = 0; s < sessions.count; s++) {
    const key = sessions.user[s]! > 0 ? sessions.user[s]! : -1 - s;
    if (byUser.has(key)) byUser.get(key)!.push(s);
    else byUser.set(key, [s]);
  }
  return [...byUser.values()];
}

/**
 * Builds a trace of `count` users, each a copy of a randomly chosen user of `trace`. Each copy is
 * shifted by a random time, so that copies of one user do not all work at once; sessions shifted
 * past the trace's end wrap around to its start. In a trace of a week or more, shifts are whole
 * days, which preserves working hours. With the same seed, a larger `count` only adds users.
 */
export function resampleUsers(trace: Trace, count: number, seed: number): Trace {
  const uniform = seededGenerator(seed, 'population');
  const users = sessionsByUser(trace);
  const stepMs = trace.endMs >= 7 * DAY_MS ? DAY_MS : 1;
  const copy = new TraceCopy(trace, new TraceBuilder());
  for (let user = 1; user <= count; user++) {
    const drawn = users[Math.floor(uniform() * users.length)]!;
    const shiftMs = stepMs * Math.floor(uniform() * Math.floor(trace.endMs / stepMs));
    for (const s of drawn) {
      copyShifted(trace, copy, s, `user${user}`, shiftMs);
      copyShifted(trace, copy, s, `user${user}`, shiftMs - trace.endMs);
    }
  }
  return copy.build(`${count} users drawn with seed ${seed}`);
}

/**
 * The trace with `count` further users, who copy the recorded ones in turn. A copy works up to two
 * hours earlier or later, which keeps the daily and weekly peaks. In a trace shorter than a day the
 * shift shrinks in proportion, so that the copies join a class's one lesson.
 */
export function withMoreUsers(trace: Trace, count: number, seed: number): Trace {
  if (count === 0) return trace;
  const uniform = seededGenerator(seed, 'population');
  const users = sessionsByUser(trace);
  const first = Math.floor(uniform() * users.length);
  const copy = new TraceCopy(trace, new TraceBuilder());
  for (let s = 0; s < trace.sessions.count; s++) copy.session(s, {});
  const maxShiftMs = MAX_SHIFT_MS * Math.min(1, trace.endMs / DAY_MS);
  for (let user = 0; user < count; user++) {
    const shiftMs = Math.round((2 * uniform() - 1) * maxShiftMs);
    for (const s of users[(first + user) % users.length]!)
      copyShifted(trace, copy, s, `added${user}`, shiftWithin(trace, s, shiftMs));
  }
  return copy.build(`${count} users added with seed ${seed}`);
}

/** The shift closest to `wantedMs` that keeps every cell of session `s` inside the trace's span. */
function shiftWithin({ sessions, cells, endMs }: Trace, s: number, wantedMs: number): number {
  const submits = cells.submitMs.subarray(sessions.firstCell[s]!, sessions.firstCell[s + 1]!);
  if (submits.length === 0) return wantedMs;
  return Math.max(-submits[0]!, Math.min(wantedMs, endMs - 1 - submits.at(-1)!));
}

/**
 * Copies session `s` for `user`, shifted by `byMs`. Omits the part shifted out of the trace's span.
 */
function copyShifted(trace: Trace, copy: TraceCopy, s: number, user: string, byMs: number): void {
  const { sessions, cells } = trace;
  const startMs = Math.max(0, sessions.startMs[s]! + byMs);
  let endMs = Math.min(trace.endMs, sessions.endMs[s]! + byMs);
  if (startMs >= endMs) return;
  const submitMs = (c: number): number => cells.submitMs[c]! + byMs;
  const skips = (c: number): boolean => submitMs(c) < 0 || submitMs(c) >= trace.endMs;
  for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++)
    if (!skips(c)) endMs = Math.max(endMs, submitMs(c) + cells.durationMs[c]!);
  const id = `${user}/${sessions.ids[s]}${byMs < 0 ? '/early' : ''}`;
  copy.session(s, { id, user, startMs, endMs, submitMs, skips, keepShape: true });
}
