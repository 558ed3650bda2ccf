import type { JobWaitCause, ShellCloseReason } from '../../protocol/api/job-types.ts';
import type { JobRecord } from './job-record.ts';

/**
 * How far a job is. Only `stepJob` changes that.
 *
 *     queued ─► creating ─► starting ─► submitted ─► beginning ─► running ─► ending ─► ended
 *        ▲──────────┴───────────┴───────────┴────────────┴─ ─ ─ ─ ─ ┘ costs a retry
 *
 * The job's cell starts the command only on the gateway's order. Until that order, an attempt can
 * be dropped at no cost, so a failure of the site only sends the job back to the queue.
 */
export type JobPhase =
  | { kind: 'queued'; notBefore: number }
  /** the attempt's kernel has been requested */
  | { kind: 'creating' }
  /** the kernel waits for its process */
  | { kind: 'starting' }
  /** the job's cell waits for GPUs */
  | { kind: 'submitted' }
  /** the cell has its GPUs, and the start is being stored before it is ordered */
  | { kind: 'beginning' }
  /** an earlier gateway has ordered the start, and no host has reported the kernel yet */
  | { kind: 'unreported'; since: number | undefined }
  /** `command`: how far the command is known, or was told, to be */
  | { kind: 'running'; command: 'unknown' | 'not-begun' | 'begun' | 'terminated' }
  /** the result is being stored, and is not shown yet */
  | { kind: 'ending' }
  | { kind: 'ended' };

/** Why a job waits. `detail` is only for people. */
export interface JobWaitReason {
  readonly cause: JobWaitCause;
  readonly detail?: string;
}

/** A host that was chosen for its free cores and memory, with the scheduler's number for it. */
export interface JobPlacement {
  readonly id: string;
  readonly number: number;
}

export interface JobState {
  readonly record: JobRecord;
  phase: JobPhase;
  wait: (JobWaitReason & { readonly since: number }) | undefined;
  place: JobPlacement | undefined;
  /** the attempts in a row that could not start, and the host of the latest */
  failures: { readonly count: number; readonly host: string } | undefined;
}

/** How the job's cell has ended. */
export type JobCellOutcome =
  /** `isEvicted`: the command was stopped because its host is being taken away */
  | {
      kind: 'exited';
      code: number;
      detail: string;
      isEvicted: boolean;
      isOutOfMemory: boolean;
      ranMs: number | undefined;
    }
  | { kind: 'not-begun' | 'lost' | 'failed'; detail: string }
  | { kind: 'shut-down' };

/** What the rest of the gateway knows about the kernel of the job's attempt. */
export type JobKernelFacts =
  | { kind: 'removed' }
  /** `graceMs`: how long a host may take to report the kernel */
  | { kind: 'unknown'; graceMs: number; away: SilentJobHost }
  | {
      kind: 'known';
      isReady: boolean;
      /** '' while no host has room for the kernel */
      host: string;
      cell: 'waiting' | 'started' | 'suspended';
      /** how long the cell has been suspended in all; undefined while its host is silent */
      suspendedMs: number | undefined;
      /** why the kernel cannot run the cell, if the scheduler will not mend that */
      failure: string | undefined;
      away: SilentJobHost | undefined;
    };

/** A silent host of a job. */
export interface SilentJobHost {
  readonly host: string;
  /** the host is revoked, or is back without the job */
  readonly isFinal: boolean;
  readonly hasOtherHost: boolean;
  /** why the host has stopped the job's kernel, if it has said so */
  readonly failure?: string;
}

export type JobEvent =
  /** The queue lets a queued job go on, or says why not. */
  | { kind: 'admitted'; place: JobPlacement | undefined }
  | { kind: 'deferred'; wait: JobWaitReason }
  /** The host that was chosen for a waiting job no longer suits it. */
  | { kind: 'displaced' }
  | { kind: 'created' }
  | { kind: 'not-created'; wait: JobWaitReason }
  /** `maySubmit`: the user's earlier jobs are in the scheduler's queue. */
  | { kind: 'observed'; kernel: JobKernelFacts; maySubmit: boolean }
  /** A host has a kernel in which a held job has been started since the backup. */
  | { kind: 'found'; kernel: string }
  /** The job's cell waits for the order to start. */
  | { kind: 'ready'; host: string }
  /** The job's cell has answered a control message. */
  | { kind: 'answered'; hasBegun: boolean }
  | { kind: 'concluded'; outcome: JobCellOutcome }
  /** The record is on the gateway's disk, and with a majority of the voters. */
  | { kind: 'stored' }
  /** `isWritten`: the disk has the record, and only the voters lack it. */
  | { kind: 'not-stored'; isWritten: boolean }
  | { kind: 'cancelled'; closedFor?: ShellCloseReason }
  | { kind: 'hung-up' }
  | { kind: 'released' }
  | { kind: 'input-closed' }
  | { kind: 'deleted' };

export type JobEffect =
  | { kind: 'store' | 'create-kernel' | 'submit-cell' | 'order-start' | 'ask' | 'terminate' }
  /**
   * Without `isAtOnce`, the kernel is removed only when the record is stored, because the next
   * gateway would need its log to learn what became of the command.
   */
  | { kind: 'leave-kernel'; kernel: string; isAtOnce: boolean }
  | { kind: 'note'; text: string };

/** The state of a job that was just submitted, or read from the list of jobs. */
export function initialJobState(record: JobRecord): JobState {
  let phase: JobPhase = { kind: 'queued', notBefore: 0 };
  if (record.isSent) phase = { kind: 'unreported', since: undefined };
  if (record.end !== undefined) phase = { kind: 'ended' };
  return { record, phase, wait: undefined, place: undefined, failures: undefined };
}

export function mayBeRunning({ phase }: JobState): boolean {
  return phase.kind === 'running' || phase.kind === 'unreported';
}

/** Whether the job waits for its owner to release it. */
export function isJobHeld({ phase, record }: JobState): boolean {
  return phase.kind === 'queued' && record.isHeld === true;
}
