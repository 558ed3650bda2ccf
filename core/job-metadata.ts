/** What a trace says of a job besides its resources. Only policies read it. */
export interface JobMetadata {
  /** the job's id in the trace, or else that of its session; absent in the live system */
  readonly job?: string | undefined;
  /** name of the model that the job runs; '' if the trace names none */
  readonly model: string;
  readonly user: string;
  /**
   * the job's priority in the trace, or 0 if it has none; whether high or low wins depends on the
   * trace
   */
  readonly priority: number;
  /** when the job should be finished, on the same clock as `submittedAtMs`; -1 for no deadline */
  readonly deadlineMs: number;
  /**
   * The peak memory on one GPU that the trace records for the job; absent if it records none, and
   * in the live system. Reading it is foresight, like reading `expectedMs`.
   */
  readonly expectedPeakMb?: number | undefined;
}

export const NO_JOB_METADATA: JobMetadata = { model: '', user: '', priority: 0, deadlineMs: -1 };
