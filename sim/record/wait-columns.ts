import { sessionsByUser } from '../../traces/native/resample-users.ts';
import type { Trace } from '../../traces/native/trace.ts';
import type { Recorder } from './recorder.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

/**
 * The columns of summary.csv on what users waited, because percentiles hide a user who waits for
 * hours once. A session without a user counts as its own user.
 */
export function waitColumns(trace: Trace, recorder: Recorder): Record<string, number | null> {
  const all = { startMs: 0, suspendedMs: 0, lostMs: 0, days: 0 };
  let worst = { startMs: 0, suspendedMs: 0 };
  let worstDailyMs = 0;
  let worstDailyLostMs = 0;
  for (const sessions of sessionsByUser(trace)) {
    let [startMs, suspendedMs] = [0, 0];
    let otherMs = 0;
    for (const s of sessions) {
      otherMs += recorder.slowedSum[s]! + recorder.replyWaitSum[s]!;
      startMs += recorder.delaySum[s]! + recorder.vainDelaySum[s]!;
      suspendedMs += recorder.suspendedSum[s]!;
    }
    const days = daysAtWork(trace, sessions, recorder.submittedCells);
    all.startMs += startMs;
    all.suspendedMs += suspendedMs;
    all.days += days;
    const lostMs = startMs + suspendedMs + otherMs;
    all.lostMs += lostMs;
    if (days > 0) worstDailyLostMs = Math.max(worstDailyLostMs, lostMs / days);
    if (startMs + suspendedMs > worst.startMs + worst.suspendedMs) worst = { startMs, suspendedMs };
    if (days > 0) worstDailyMs = Math.max(worstDailyMs, (startMs + suspendedMs) / days);
  }
  const waitedMs = all.startMs + all.suspendedMs;
  return {
    waited_hours: waitedMs / HOUR_MS,
    start_wait_hours: all.startMs / HOUR_MS,
    suspended_hours: all.suspendedMs / HOUR_MS,
    worst_user_waited_hours: (worst.startMs + worst.suspendedMs) / HOUR_MS,
    worst_user_start_wait_hours: worst.startMs / HOUR_MS,
    worst_user_suspended_hours: worst.suspendedMs / HOUR_MS,
    user_days: all.days,
    daily_wait_minutes: all.days === 0 ? null : waitedMs / all.days / MINUTE_MS,
    worst_user_daily_wait_minutes: all.days === 0 ? null : worstDailyMs / MINUTE_MS,
    daily_lost_minutes: all.days === 0 ? null : all.lostMs / all.days / MINUTE_MS,
    worst_user_daily_lost_minutes: all.days === 0 ? null : worstDailyLostMs / MINUTE_MS,
    slowed_hours: recorder.slowedSum.reduce((sum, ms) => sum + ms, 0) / HOUR_MS,
    delay_max_ms: recorder.delayMax.reduce((max, ms) => Math.max(max, ms), 0),
    wait_max_ms: recorder.longestWaitMs,
  };
}

/**
 * The number of days on which one user submits a cell. It counts by the trace's times, so that a
 * policy that delays work into the next day does not dilute its waits.
 */
function daysAtWork(trace: Trace, sessions: readonly number[], submitted: Uint32Array): number {
  const days = new Set<number>();
  for (const s of sessions) {
    const first = trace.sessions.firstCell[s]!;
    const end = Math.min(first + submitted[s]!, trace.sessions.firstCell[s + 1]!);
    for (let c = first; c < end; c++) days.add(Math.floor(trace.cells.submitMs[c]! / DAY_MS));
  }
  return days.size;
}
