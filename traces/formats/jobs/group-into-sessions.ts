import { NbosError } from '../../../core/errors.ts';
import { hashFourIntegers } from '../../../core/hash.ts';
import { TraceBuilder } from '../../native/trace-builder.ts';
import type { ImportOptions } from '../import-options.ts';
import type { JobRows } from './job-rows.ts';

/** How the jobs of a table are grouped into notebook sessions; SESSION_RULE_DESCRIPTIONS explains each rule. */
export type SessionGroupingRule = 'jobs' | 'users' | 'gaps' | 'given';

const MINUTE_MS = 60_000;
/**
 * Hashed with the seed, so that the sessions' random time offsets are independent of other random
 * numbers from the same seed.
 */
const OFFSET_STREAM = 0x6f666673;
const ID_DIGITS = 6;
const GROUPED_ROWS = 4;

/**
 * Guesses whether a job table lists its rows one notebook session after another. The submit time
 * then decreases only occasionally, at the start of a session. In a shuffled table it decreases at
 * about every second row, and in a chronological log never.
 */
export function isGroupedBySession({ submit, count }: JobRows): boolean {
  let groups = 1;
  for (let job = 1; job < count; job++) if (submit.data[job]! < submit.data[job - 1]!) groups++;
  return groups > 1 && count >= GROUPED_ROWS * groups;
}

/** Describes each rule for grouping jobs into sessions. An import prints the rule that it used. */
export const SESSION_RULE_DESCRIPTIONS: Readonly<Record<SessionGroupingRule, string>> = {
  jobs: 'each job is a session of its own (--sessions users or gaps joins them)',
  users:
    'all jobs of a user are one session, so overlapping ones run one after another (--sessions jobs keeps each alone)',
  gaps: 'jobs that follow each other, each user alone, are one notebook session (--sessions jobs keeps each alone)',
  given: "sessions are those of the table's own column",
};

/** Groups jobs into notebook sessions by `rule`, one cell per job. Job times must be in ms. */
export function buildSessions(
  jobs: JobRows,
  rule: SessionGroupingRule,
  options: ImportOptions,
  inMinutes: boolean,
): TraceBuilder {
  const builder = new TraceBuilder();
  // If the table's times are whole minutes, shift each session by a random part of a minute, so
  // that the submissions of one minute do not all coincide.
  const offsetOf = (session: number): number =>
    inMinutes ? hashFourIntegers(options.seed, OFFSET_STREAM, session, 0) % MINUTE_MS : 0;
  if (rule === 'jobs') addAlone(builder, jobs, offsetOf);
  else addJoined(builder, jobs, rule, options, offsetOf);
  return builder;
}

type Offset = (session: number) => number;

function addAlone(builder: TraceBuilder, jobs: JobRows, offsetOf: Offset): void {
  const { count, ids, submit, duration, shapes, shape, users, gpuTypes, models } = jobs;
  const isNamed = ids.length > 0;
  for (let job = 0; job < count; job++) {
    if (!isNamed) ids.push(`job-${String(job + 1).padStart(ID_DIGITS, '0')}`);
    submit.data[job]! += offsetOf(job);
  }
  builder.addJobs({
    count,
    ids,
    submitMs: submit.data.subarray(0, count),
    durationMs: duration.data.subarray(0, count),
    shape: { values: shapes.shapes, numbers: shape.data },
    user: users.column(),
    gpuType: gpuTypes.column(),
    model: models.column(),
    priority: jobs.priority,
    dueInMs: jobs.dueIn,
    partition: Array.from({ length: jobs.partitions.of.length }, (_, job) =>
      jobs.partitions.name(job),
    ),
    hostCount: jobs.hostCount,
    estimateMs: jobs.estimateMs,
    recordedWaitMs: jobs.waited,
    gpuMemoryMb: jobs.gpuMemoryMb,
    utilizationPct: jobs.utilizationPct,
  });
}

function addJoined(
  builder: TraceBuilder,
  jobs: JobRows,
  rule: Exclude<SessionGroupingRule, 'jobs'>,
  { startPadMs, endPadMs }: ImportOptions,
  offsetOf: Offset,
): void {
  const { ids, users, sessions, submit, duration, gpuTypes, models, shapes, shape } = jobs;
  const names = rule === 'given' ? sessions : users;
  const isNamed = names.of.length > 0;
  const open = new Map<
    string,
    { session: number; offset: number; endMs: number; partition: string; peakMb?: number }
  >();
  for (const job of orderOf(jobs, isNamed)) {
    const name = isNamed ? names.name(job) : '';
    const submitMs = submit.data[job]!;
    const durationMs = duration.data[job]!;
    const partition = jobs.partitions.name(job);
    let last = open.get(name);
    if (last === undefined || (rule === 'gaps' && submitMs < last.endMs)) {
      const offset = offsetOf(builder.sessionCount);
      const startMs = submitMs + offset - startPadMs;
      const ordinal = `s${String(builder.sessionCount + 1).padStart(5, '0')}`;
      const id = rule === 'gaps' ? ordinal : name || ordinal;
      const who = { user: users.name(job), gpuType: gpuTypes.name(job), partition };
      const session = builder.addSession({ id, startMs, endMs: startMs, ...who });
      last = { session, offset, endMs: 0, partition };
      open.set(name, last);
    }
    if (partition !== last.partition)
      throw new NbosError(
        'usage',
        `--partitions: the jobs of "${name}" are joined into one session, but ran in the partitions ${last.partition} and ${partition}`,
        'Add --sessions jobs, or leave out --partitions.',
      );
    last.endMs = Math.max(last.endMs, submitMs + durationMs);
    builder.setSessionEnd(last.session, last.endMs + last.offset + endPadMs);
    const mb = jobs.gpuMemoryMb[job];
    if (mb !== undefined) {
      last.peakMb = Math.max(last.peakMb ?? 0, mb);
      builder.setSessionGpuMemory(last.session, last.peakMb);
    }
    builder.addCell({
      session: last.session,
      submitMs: submitMs + last.offset,
      durationMs,
      shape: shapes.shapes[shape.data[job]!]!,
      model: models.name(job),
      job: ids[job] ?? '',
      priority: jobs.priority[job],
      dueInMs: jobs.dueIn[job],
      hostCount: jobs.hostCount[job],
      estimateMs: jobs.estimateMs[job],
      recordedWaitMs: jobs.waited[job],
      utilizationPct: jobs.utilizationPct[job],
    });
  }
}

/**
 * Job indexes by submit time if `byTime`, else in file order. In a table that names no users or
 * sessions, the file order may show which jobs form a session.
 */
function orderOf({ count, submit }: JobRows, byTime: boolean): Uint32Array {
  const order = Uint32Array.from({ length: count }, (_, job) => job);
  return byTime ? order.sort((a, b) => submit.data[a]! - submit.data[b]! || a - b) : order;
}
