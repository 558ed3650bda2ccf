import { backoffMs } from '../../../core/backoff.ts';
import { formatDuration } from '../../../core/config/duration.ts';
import type { JobEndCause } from '../../protocol/api/job-types.ts';
import {
  isJobHeld,
  type JobCellOutcome,
  type JobEffect,
  type JobEvent,
  type JobKernelFacts,
  type JobState,
  type JobWaitReason,
  mayBeRunning,
  type SilentJobHost,
} from './state.ts';
import { SHELL_CLOSE_TEXTS } from './wording.ts';

const FIRST_BACKOFF_MS = 500;
const MAX_BACKOFF_MS = 30_000;
export const MAX_REASON_CHARS = 1_000;

/** What a step needs from outside. */
export interface JobStepContext {
  /** ms since the epoch */
  readonly now: number;
  /** time between SIGTERM and SIGKILL */
  readonly killMs: number;
  readonly newKernelId: (job: string) => string;
  /** Says which administrator has interrupted or ended the job, if one has. */
  readonly intervened?: () => string | undefined;
}

interface Context extends JobStepContext {
  readonly job: JobState;
  readonly effects: JobEffect[];
}

type Known = Extract<JobKernelFacts, { kind: 'known' }>;

/** The job state machine. Applies an event, and returns the effects to perform, in order. */
export function stepJob(job: JobState, event: JobEvent, given: JobStepContext): JobEffect[] {
  const context: Context = { ...given, job, effects: [] };
  if (job.record.end === undefined) handle(context, event);
  if (job.phase.kind !== 'ending') return context.effects;
  if (event.kind === 'stored' || event.kind === 'deleted') job.phase = { kind: 'ended' };
  else if (event.kind === 'not-stored') waitFor(context, { cause: 'not-stored' });
  return context.effects;
}

function handle(context: Context, event: JobEvent): void {
  const { job, now, effects } = context;
  const { record, phase } = job;
  switch (event.kind) {
    case 'admitted':
      if (phase.kind !== 'queued' || isJobHeld(job)) break;
      job.phase = { kind: 'creating' };
      job.place = event.place;
      effects.push({ kind: 'create-kernel' });
      break;
    case 'deferred':
      waitFor(context, event.wait);
      break;
    case 'displaced':
      if (phase.kind === 'starting' || phase.kind === 'submitted')
        requeue(context, { cause: 'host' });
      break;
    case 'created':
      job.phase = { kind: 'starting' };
      break;
    case 'not-created':
      requeue(context, event.wait);
      break;
    case 'observed':
      observed(context, event.kernel, event.maySubmit);
      break;
    case 'found':
      Object.assign(record, { kernel: event.kernel, isSent: true });
      job.phase = { kind: 'unreported', since: now };
      break;
    case 'ready':
      if (phase.kind === 'submitted') begin(context, event.host);
      break;
    case 'stored':
      if (phase.kind !== 'beginning') break;
      run(context);
      effects.push({ kind: 'order-start' });
      break;
    case 'not-stored':
      // A start that no gateway can ever read is taken back, which frees the GPUs for notebooks.
      if (phase.kind !== 'beginning') break;
      if (event.isWritten) waitFor(context, { cause: 'not-stored' });
      else requeue(context, { cause: 'not-stored' }, true);
      break;
    case 'answered':
      if (phase.kind === 'running' && phase.command !== 'terminated')
        phase.command = event.hasBegun ? 'begun' : 'not-begun';
      break;
    case 'concluded':
      concluded(context, event.outcome);
      break;
    case 'hung-up':
      record.isHungUp = true;
      effects.push({ kind: 'store' });
      break;
    case 'cancelled':
      if (event.closedFor) record.closedFor = event.closedFor;
      record.cancelledAt ??= now;
      if (mayBeRunning(job)) effects.push({ kind: 'store' });
      else
        end(
          context,
          'cancelled',
          record.isHeld
            ? 'it was held after a restore, and may have run before'
            : 'it had not started',
        );
      break;
    case 'released':
      record.isHeld = undefined;
      effects.push({ kind: 'store' });
      break;
    case 'input-closed':
      record.stdin = false;
      break;
    case 'deleted':
      end(context, 'cancelled', 'it was deleted', null, true);
  }
}

function waitFor({ job, now }: Context, wait: JobWaitReason): void {
  job.wait = { ...wait, since: job.wait?.cause === wait.cause ? job.wait.since : now };
}

function observed(context: Context, kernel: JobKernelFacts, maySubmit: boolean): void {
  const { job, now, killMs } = context;
  const { phase, record } = job;
  const stoppedAt = record.timedOutAt ?? record.cancelledAt;
  if (stoppedAt !== undefined && now - stoppedAt >= killMs)
    end(context, 'cancelled', 'it was killed, because it did not exit in time', null, true);
  else if (kernel.kind === 'removed') concluded(context, { kind: 'shut-down' });
  else if (kernel.kind === 'known') {
    if (phase.kind === 'unreported') takeOver(context, kernel);
    else if (phase.kind === 'running') supervise(context, kernel);
    else prepare(context, kernel, maySubmit);
  } else if (!mayBeRunning(job)) requeue(context, { cause: 'host' });
  else if (phase.kind !== 'unreported' || phase.since === undefined)
    job.phase = { kind: 'unreported', since: now };
  else if (now - phase.since > kernel.graceMs)
    hostAway(context, kernel.away, "its host did not come back after the gateway's restart");
}

/** Leads an attempt up to its start. */
function prepare(context: Context, kernel: Known, maySubmit: boolean): void {
  const { job, effects } = context;
  if (kernel.failure !== undefined)
    requeue(context, { cause: 'start-failed', detail: kernel.failure });
  else if (kernel.away !== undefined) requeue(context, { cause: 'host' });
  else if (job.phase.kind !== 'starting') return;
  else if (kernel.isReady && maySubmit) {
    job.phase = { kind: 'submitted' };
    waitFor(context, { cause: 'scheduler' });
    effects.push({ kind: 'submit-cell' });
  } else if (job.wait?.cause !== 'start-failed')
    waitFor(context, { cause: kernel.host === '' && !kernel.isReady ? 'host' : 'scheduler' });
}

function begin({ job, now, effects }: Context, host: string): void {
  Object.assign(job.record, { isSent: true, startedAt: now, host });
  job.phase = { kind: 'beginning' };
  effects.push({ kind: 'store' });
}

function run({ job }: Context): void {
  job.phase = { kind: 'running', command: 'unknown' };
  job.wait = undefined;
  job.failures = undefined;
}

/** Continues the attempt of an earlier gateway. Version 0.3.0 also stored attempts that waited. */
function takeOver(context: Context, { cell, host }: Known): void {
  const { startedAt } = context.job.record;
  if (cell !== 'waiting') {
    if (startedAt === undefined) begin(context, host);
    run(context);
    context.effects.push({ kind: 'submit-cell' });
  } else if (startedAt === undefined) requeue(context, { cause: 'scheduler' }, true);
  else lose(context, 'its host no longer has it');
}

function supervise(context: Context, { away, cell, suspendedMs }: Known): void {
  const { job, now, effects } = context;
  const { record, phase } = job;
  if (away !== undefined) {
    const what = away.failure ? `failed: ${away.failure}` : 'was lost';
    hostAway(context, away, `its host ${away.host} ${what}`);
    return;
  }
  job.wait = undefined;
  if (phase.kind !== 'running' || phase.command === 'terminated' || cell === 'suspended') return;
  const ranMs = suspendedMs === undefined ? 0 : now - record.startedAt! - suspendedMs;
  if (record.timeMs !== undefined && ranMs >= record.timeMs && !isStopped(job)) {
    record.timedOutAt = now;
    effects.push({ kind: 'store' });
  }
  if (isStopped(job)) {
    phase.command = 'terminated';
    effects.push({ kind: 'terminate' });
  } else if (record.isHeld && phase.command === 'not-begun')
    requeue(context, { cause: 'scheduler' });
  else if (phase.command !== 'begun') effects.push({ kind: record.isHeld ? 'ask' : 'order-start' });
}

function isStopped({ record }: JobState): boolean {
  return record.cancelledAt !== undefined || record.timedOutAt !== undefined;
}

/**
 * Gives up an attempt on a silent host only if the job can start again elsewhere, or the host is
 * known not to have it any more. Otherwise the command may well be running, and the job waits.
 */
function hostAway(
  context: Context,
  { host, isFinal, hasOtherHost }: SilentJobHost,
  why: string,
): void {
  const { restarts, retries, isHeld } = context.job.record;
  if (isFinal || (restarts < retries && hasOtherHost && !isHeld)) lose(context, why);
  else waitFor(context, { cause: 'host-silent', detail: host || 'its host' });
}

function concluded(context: Context, outcome: JobCellOutcome): void {
  const { job, now } = context;
  if (outcome.kind === 'shut-down') {
    job.record.cancelledAt ??= now;
    end(context, 'cancelled', 'it was shut down');
  } else if (outcome.kind === 'not-begun' || !mayBeRunning(job))
    requeue(context, { cause: 'start-failed', detail: outcome.detail });
  else if (outcome.kind === 'lost') lose(context, outcome.detail);
  else if (outcome.kind !== 'exited') end(context, 'error', outcome.detail);
  else if (outcome.isEvicted)
    lose(context, `its host ${job.record.host} was taken out of service`, outcome.code);
  else end(context, outcome.isOutOfMemory ? 'memory' : 'exit', outcome.detail, outcome.code);
  if (outcome.kind === 'exited' && outcome.ranMs !== undefined) correctTimes(job, outcome.ranMs);
}

/**
 * Corrects a job's start and end with the run time that its host measured. A gateway that was down
 * records the end too late, and after a restore also the start.
 * The host reports only the duration, because its clock may differ from the gateway's.
 */
function correctTimes({ record }: JobState, ranMs: number): void {
  const { end, startedAt, submittedAt } = record;
  if (end === undefined || startedAt === undefined) return;
  end.at = Math.min(end.at, startedAt + ranMs);
  record.startedAt = Math.max(submittedAt, end.at - ranMs);
}

/** The site has ended a command that may have begun. */
function lose(context: Context, why: string, exitCode: number | null = null): void {
  const { job, effects } = context;
  const { record } = job;
  if (isStopped(job) || (record.restarts >= record.retries && !record.isHeld)) {
    end(context, 'host-lost', why, exitCode);
    return;
  }
  requeue(context, { cause: 'host' });
  if (record.isHeld) return;
  record.restarts++;
  const text = `the job starts again (retry ${record.restarts} of ${record.retries}): ${why}`;
  effects.push({ kind: 'note', text });
}

/** Drops the attempt. The job keeps its place among its user's jobs. */
function requeue(
  context: Context,
  wait: JobWaitReason,
  isAtOnce = !context.job.record.isSent,
): void {
  const { job, now, effects, newKernelId } = context;
  const { record } = job;
  if (record.isHungUp) record.cancelledAt ??= now;
  if (isStopped(job)) {
    end(context, 'cancelled', 'it had not started', null, isAtOnce);
    return;
  }
  const failed = wait.cause === 'start-failed' ? (job.failures?.count ?? 0) + 1 : 0;
  if (failed > 0) job.failures = { count: failed, host: job.place?.id ?? '' };
  effects.push({
    kind: 'leave-kernel',
    kernel: record.kernel,
    isAtOnce: isAtOnce || !!record.isHeld,
  });
  if (record.isSent) effects.push({ kind: 'store' });
  const kernel = newKernelId(record.id);
  Object.assign(record, { kernel, isSent: false, startedAt: undefined, host: '' });
  const notBefore = now + backoffMs(FIRST_BACKOFF_MS, failed, MAX_BACKOFF_MS);
  job.phase = { kind: 'queued', notBefore };
  job.place = undefined;
  waitFor(context, wait);
}

function end(
  { job, now, effects, intervened }: Context,
  cause: JobEndCause,
  reason: string,
  exitCode: number | null = null,
  isAtOnce = !job.record.isSent,
): void {
  const { record } = job;
  record.end = { at: now, exitCode, cause, reason: reason.slice(0, MAX_REASON_CHARS) };
  if (record.cancelledAt !== undefined) {
    record.end.cause = 'cancelled';
    // The signal that has ended the command is our own, and would read like a crash.
    if (cause === 'exit') record.end.reason = '';
  } else if (record.timedOutAt !== undefined) {
    record.end.cause = 'time-limit';
    record.end.reason = `it reached its time limit of ${formatDuration(record.timeMs!)}`;
  }
  const byAdministrator =
    exitCode !== 0 || record.cancelledAt !== undefined ? intervened?.() : undefined;
  if (byAdministrator !== undefined)
    record.end.reason = [byAdministrator, cause === 'cancelled' ? '' : record.end.reason]
      .join(' ')
      .trim();
  if (record.closedFor) record.end.reason = SHELL_CLOSE_TEXTS[record.closedFor];
  if (!mayBeRunning(job)) record.startedAt = undefined;
  record.sealedEnv = undefined;
  record.sealedShellEnv = undefined;
  job.phase = { kind: 'ending' };
  effects.push({ kind: 'store' }, { kind: 'leave-kernel', kernel: record.kernel, isAtOnce });
}
