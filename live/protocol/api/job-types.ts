/** The format of a job id: eight hexadecimal digits. */

export const JOB_ID_PATTERN = /^[0-9a-f]{8}$/;
/** Most bytes of standard input in one request. */
export const MAX_JOB_INPUT_BYTES = 262_144;

export interface TerminalSize {
  rows: number;
  columns: number;
}

/** Why an unfinished job makes no progress. */
export type JobWaitCause =
  | 'held'
  | 'switched-off'
  | 'earlier-jobs'
  | 'quota'
  /** no host has the cores or memory free */
  | 'room'
  /** no host takes the job's kernel */
  | 'host'
  /** the job's kernel is starting, or others have the GPUs */
  | 'scheduler'
  | 'start-failed'
  | 'not-stored'
  | 'workspace-full'
  | 'host-silent';

export const JOB_END_CAUSES = [
  'exit',
  'cancelled',
  'time-limit',
  'memory',
  'host-lost',
  'error',
] as const;
export type JobEndCause = (typeof JOB_END_CAUSES)[number];

/**
 * `shell` is `nbos shell`, and the terminals are JupyterLab's. A `tool` job serves a browser's
 * request, such as a notebook export. `extensions` runs a user's Jupyter Server extensions.
 */
export type JobRole = 'batch' | 'shell' | 'terminal' | 'gpu-terminal' | 'tool' | 'extensions';

/** Why the site closes a shell that stands at its prompt, or an unused extension server. */
export const SHELL_CLOSE_REASONS = ['idleness', 'drain'] as const;
export type ShellCloseReason = (typeof SHELL_CLOSE_REASONS)[number];

/** The status of a job: a command, notebook or shell that a user runs on the cluster. */
export interface JobStatus {
  id: string;
  /** '' if the job has no name */
  name: string;
  user: string;
  kind: 'command' | 'notebook' | 'shell';
  role: JobRole;
  /** the programs that go on after their terminal was closed, such as tmux */
  leftRunning: string[];
  /** set if the site has closed an idle shell or extension server */
  closedFor: ShellCloseReason | null;
  /** the program and its arguments; for a notebook, the files to read and to write */
  command: string[];
  /** a notebook's parameters, each as a Python literal */
  parameters: Record<string, string>;
  /** the names of the environment variables that the job was given */
  env: string[];
  cwd: string;
  gpus: number;
  /** the requested cores and memory; null for a default, until the job has a host */
  cpus: number | null;
  memoryMb: number | null;
  /** the time limit, if the job has one */
  timeMs: number | null;
  background: boolean;
  state: 'waiting' | 'running' | 'suspended' | 'succeeded' | 'failed' | 'cancelled';
  /** `reason` for programs; null while the job runs, or if it ended before version 0.4.0 */
  cause: JobWaitCause | JobEndCause | null;
  /** why the job waits, is suspended or has ended without an exit code of its own; else '' */
  reason: string;
  /** the command's exit code, or 128 + N if signal N killed it; null if the command did not exit */
  exitCode: number | null;
  retries: number;
  /** how many times the job has been restarted so far; `retries` is the limit */
  restarts: number;
  kernel: string;
  /** id of the host that runs the job; '' before the job starts */
  host: string;
  /** when the job was submitted, in ISO 8601 format */
  submittedAt: string;
  startedAt: string | null;
  endedAt: string | null;
}

/** One chunk of a job's output. */
export interface JobOutputChunk {
  /** source of the output: the job's stdout or stderr, or `note` for a message from NotebookOS */
  stream: 'stdout' | 'stderr' | 'note';
  /** the bytes of output, encoded in base64 */
  data: string;
}

/** One page of a job's output log, with the job's current status. */
export interface JobLogPage {
  job: JobStatus;
  outputs: JobOutputChunk[];
  /** log position to pass as `from` when requesting the next page */
  next: number;
  /** position at which the job's output log currently ends */
  end: number;
  /** true if some output between the requested log position and this page has been discarded */
  isCut: boolean;
}

/** A client's input to a running job: bytes for standard input, or a new terminal size. */
export interface JobInput {
  /** byte offset of `data` in the job's whole standard input, so that a retry adds no duplicate */
  offset?: number | undefined;
  /** bytes for the job's standard input, encoded in base64 */
  data?: string | undefined;
  /** closes standard input */
  end?: boolean | undefined;
  size?: TerminalSize | undefined;
}

/**
 * Marks a kernel as running a job: used as the kernel's Jupyter session id and session type, and as
 * the msg_id of the job's cell.
 */
export const JOB_SESSION_ID = 'nbos-job';

/** What messages to a kernel's user call the work that the kernel runs. */
export function cellOrJobNoun(meta: { readonly sessionType?: string } | undefined): 'job' | 'cell' {
  return meta?.sessionType === JOB_SESSION_ID ? 'job' : 'cell';
}
