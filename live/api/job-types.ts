/** The format of a job id: eight hexadecimal digits. */

export const JOB_ID = /^[0-9a-f]{8}$/;
/** Most bytes of standard input in one request. */
export const INPUT_BYTES = 262_144;

export interface TerminalSize {
  rows: number;
  columns: number;
}

export interface JobStatus {
  id: string;
  user: string;
  kind: 'command' | 'notebook' | 'shell';
  /** the program and its arguments; for a notebook, the files to read and to write */
  command: string[];
  cwd: string;
  gpus: number;
  background: boolean;
  state: 'waiting' | 'running' | 'suspended' | 'succeeded' | 'failed' | 'cancelled';
  /** why the job waits, is suspended or has ended without an exit code of its own; else '' */
  reason: string;
  /** as in a shell, 128 + N after signal N; null if the command did not exit */
  exitCode: number | null;
  retries: number;
  /** how many of the retries are used */
  restarts: number;
  kernel: string;
  /** id of the host that runs the job; '' before the job starts */
  host: string;
  /** ISO 8601 */
  submittedAt: string;
  startedAt: string | null;
  endedAt: string | null;
}

export interface JobOutput {
  /** `note` is a message from NotebookOS */
  stream: 'stdout' | 'stderr' | 'note';
  /** base64 */
  data: string;
}

export interface JobLogPage {
  job: JobStatus;
  outputs: JobOutput[];
  /** log position to pass as `from` when requesting the next page */
  next: number;
  /** position of the log's end at this moment */
  end: number;
  /** whether output between `from` and this page is no longer kept */
  isCut: boolean;
}

export interface JobInput {
  /** byte offset of `data` in the job's whole standard input, so that a retry adds no duplicate */
  offset?: number | undefined;
  /** base64 */
  data?: string | undefined;
  /** closes standard input */
  end?: boolean | undefined;
  size?: TerminalSize | undefined;
}

/**
 * Marks a kernel as running a job: used as the kernel's Jupyter session id and session type, and as
 * the msg_id of the job's cell.
 */
export const JOB_SESSION = 'nbos-job';
