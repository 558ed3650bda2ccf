/** What a trace says of a job besides its resources. Only policies read it. */
export interface JobFacts {
  /** '' where the trace names none */
  readonly model: string;
  readonly user: string;
  /** as in the trace, which decides whether high or low comes first; 0 where it has none */
  readonly priority: number;
  /** when it should be done, on the clock of `submittedAtMs`; -1 for no deadline */
  readonly deadlineMs: number;
}

export const NO_JOB_FACTS: JobFacts = { model: '', user: '', priority: 0, deadlineMs: -1 };
