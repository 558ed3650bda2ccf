import type { SchedulerState } from '../state/state.ts';
import type { JobMachine, JobTerms } from './job-resources.ts';

/** An unfinished job, as `runJobPass` reads it. The methods of `JobSite` update its fields. */
export interface OpenJob {
  readonly user: string;
  readonly terms: JobTerms;
  /**
   * A `held` job waits for its owner. `creating`: its kernel has been requested. `waiting`: it has
   * a kernel, but its command has not begun.
   */
  readonly stage: 'held' | 'queued' | 'creating' | 'waiting' | 'running' | 'ended';
  /** its kernel is starting on a host, and its cell has not been submitted to the scheduler yet */
  readonly isEnteringQueue: boolean;
  /** the host on which it runs or has booked room */
  readonly host: number | undefined;
  /** it has booked room on `host`, but has no GPUs there yet */
  readonly mayChangeHost: boolean;
  /** the host of its latest attempt if that could not start, or -1 if the host is not known */
  readonly failedOn: number | undefined;
  readonly notBefore: number;
  readonly awaitsRoomSince: number | undefined;
}

/** `room`: no host has the cores and memory free. `host`: no host takes work. */
export type JobQueueCause = 'earlier-jobs' | 'room' | 'host';

/** The gateway or the simulator, which performs the decisions of `runJobPass` at once. */
export interface JobSite<Job extends OpenJob> {
  readonly state: SchedulerState;
  /** the current time, on the same clock as `notBefore` and `awaitsRoomSince` */
  readonly now: number;
  /** how many of a user's jobs with the same `jobLineOf` may wait in the scheduler's queue */
  readonly jobsInLine: number;
  /** false while the site starts no work */
  readonly isOpen: boolean;
  machineOf(host: number): JobMachine | undefined;
  /** Whether a rule of the site, such as a quota, keeps the job queued. `own` are its user's jobs. */
  holdsBack(job: Job, own: readonly Job[]): boolean;
  defer(job: Job, cause: JobQueueCause): void;
  /** Creates the job's kernel, on `host` if the job has booked room. */
  admit(job: Job, host: number | undefined): void;
  /** Takes the next step for a job that has a kernel. Submits its cell only if `maySubmit`. */
  advance(job: Job, maySubmit: boolean): void;
  /** Drops the job's kernel, and queues the job again. */
  displace(job: Job): void;
}
