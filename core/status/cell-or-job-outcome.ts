/** How a cell or job has ended. Journals store this, so only add members. */
export type CellOrJobOutcome =
  /** `error` is the name of a cell's exception, and `exitCode` that of a job's command */
  | { readonly is: 'failed'; readonly error?: string; readonly exitCode?: number }
  /** It had begun, and the site has ended it. Old records lack `by`. */
  | { readonly is: 'stopped'; readonly by?: StoppedBy }
  /** `lost`: its process or host failed. `rejected`: the site has refused to run it. */
  | { readonly is: 'succeeded' | 'interrupted' | 'cancelled' | 'lost' | 'rejected' | 'unknown' };

export type StoppedBy = 'restart' | 'shutdown' | 'server' | 'time-limit' | 'memory';

/** What is known of the end of a cell or job. */
export type CellOrJobEndFacts =
  /** the kernel has answered the cell; `error` is the name of its exception */
  | { readonly kind: 'reply'; readonly error: string | undefined }
  /** the cell has ended without an answer; `reason` is that of the ABORT entry in the kernel's log */
  | { readonly kind: 'abort'; readonly reason: string; readonly hasBegun: boolean }
  | {
      readonly kind: 'job';
      readonly state: string;
      readonly cause: string | null;
      readonly exitCode: number | null;
    }
  /** only the scheduler's decision is known, which does not say how the cell's code has ended */
  | {
      readonly kind: 'decision';
      readonly status: 'completed' | 'aborted' | 'rejected';
      readonly reason: string;
      readonly isSimulated: boolean;
    };

const BY_ERROR = new Map<string, CellOrJobOutcome>([
  ['KeyboardInterrupt', { is: 'interrupted' }],
  ['ServerStopped', { is: 'stopped', by: 'server' }],
]);

const BY_ABORT: Readonly<Record<string, CellOrJobOutcome>> = {
  interrupted: { is: 'interrupted' },
  'stop-on-error': { is: 'cancelled' },
  'kernel-restarted': { is: 'stopped', by: 'restart' },
  'kernel-closed': { is: 'stopped', by: 'shutdown' },
  'executor-died': { is: 'lost' },
  'host-lost': { is: 'lost' },
  fenced: { is: 'lost' },
  rejected: { is: 'rejected' },
  drained: { is: 'rejected' },
};

const BY_CAUSE: Readonly<Record<string, CellOrJobOutcome>> = {
  'time-limit': { is: 'stopped', by: 'time-limit' },
  memory: { is: 'stopped', by: 'memory' },
  'host-lost': { is: 'lost' },
};

export function cellOrJobOutcomeOf(ending: CellOrJobEndFacts): CellOrJobOutcome {
  switch (ending.kind) {
    case 'reply': {
      const { error } = ending;
      if (error === undefined) return { is: 'succeeded' };
      return BY_ERROR.get(error) ?? { is: 'failed', ...(error !== '' && { error }) };
    }
    case 'abort': {
      const outcome = BY_ABORT[ending.reason] ?? { is: 'unknown' };
      return outcome.is === 'stopped' && !ending.hasBegun ? { is: 'cancelled' } : outcome;
    }
    case 'job': {
      const { state, cause, exitCode } = ending;
      if (state === 'succeeded' || state === 'cancelled') return { is: state };
      return BY_CAUSE[cause ?? ''] ?? { is: 'failed', ...(exitCode !== null && { exitCode }) };
    }
    case 'decision': {
      const { status, reason, isSimulated } = ending;
      if (status === 'completed') return { is: isSimulated ? 'succeeded' : 'unknown' };
      if (status === 'rejected') return { is: 'rejected' };
      if (reason === 'aborted-cancelled') return { is: 'cancelled' };
      return { is: isSimulated ? 'lost' : 'stopped' };
    }
  }
}

/** Whether the pages mark the outcome as a failure. A user's own interrupt is none. */
export function isFailureOutcome({ is }: CellOrJobOutcome): boolean {
  return is === 'failed' || is === 'stopped' || is === 'lost' || is === 'rejected';
}
