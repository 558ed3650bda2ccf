import { readFileSync } from 'node:fs';
import { PassThrough, type Readable } from 'node:stream';
import pLimit from 'p-limit';
import type { JobStatus, TerminalSize } from '../../../live/protocol/api/job-types.ts';
import { stderrNoteContent } from '../../../live/protocol/jupyter/user-notes.ts';
import { type RemoteJob, writeToStream } from './remote-job.ts';

/** This command's exit code when a job fails without an exit code. `docker run` also uses 125. */
const FAILED = 125;
/** The exit code after a time limit, as with `timeout`. */
const TIMED_OUT = 124;
const CANCELLED = 130;
const HEARTBEAT_MS = 15_000;
const FOREGROUND_CHECK_MS = 250;

export function terminalSize(): TerminalSize {
  return { rows: process.stdout.rows, columns: process.stdout.columns };
}

/**
 * Whether this process is a background job of its terminal (`nbos run … &`). If so, reading stdin
 * would suspend the process with SIGTTIN.
 */
export function isInBackground(): boolean {
  if (!process.stdin.isTTY || process.platform !== 'linux') return false;
  const stat = readFileSync('/proc/self/stat', 'utf8');
  const [, , group, , , foreground] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return group !== foreground;
}

/**
 * Wraps stdin in a stream that pauses while this process is a background job of the shell. Reading
 * the terminal from the background would suspend the process.
 */
function foregroundInput(): Readable {
  const { stdin } = process;
  if (!stdin.isTTY) return stdin;
  const input = new PassThrough();
  let timer: NodeJS.Timeout | undefined;
  const update = (): void => {
    clearTimeout(timer);
    stdin.unpipe(input);
    // Poll while in the background: a shell need not send SIGCONT when it brings a running process
    // to the foreground.
    if (isInBackground()) timer = setTimeout(update, FOREGROUND_CHECK_MS);
    else stdin.pipe(input);
  };
  stdin.on('error', (error) => input.destroy(error));
  process.on('SIGCONT', update);
  update();
  return input;
}

/** Connects this process's streams and signals to a job, and exits as the job does. */
export async function attachToJob(
  job: RemoteJob,
  input: 'none' | 'stream' | 'terminal',
): Promise<never> {
  const report = (work: Promise<void>): Promise<void> =>
    work.catch((error: Error) => job.note(error.message));
  let isCancelled = false;
  const cancel = (): void => {
    if (!isCancelled) void report(job.stop('cancel'));
    isCancelled = true;
  };
  let interrupts = 0;
  process.removeAllListeners('SIGINT').on('SIGINT', () => {
    if (isCancelled) {
      job.note(`not waiting for the job's end. Check it with nbos jobs ${job.id}`);
      process.exit(CANCELLED);
    }
    if (interrupts++ > 0) return cancel();
    job.note(`interrupting job ${job.id}. Press Ctrl-C again to cancel it.`);
    void report(job.stop('interrupt'));
  });
  process.removeAllListeners('SIGTERM').once('SIGTERM', cancel);
  // Cancel the job when stdout's reader closes the pipe, as in `nbos run -- yes | head`. Other
  // write errors, such as a lost terminal, cancel only an interactive shell.
  process.stdout.removeAllListeners('error').on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE' || input === 'terminal') cancel();
    else throw error;
  });
  const resizeQueue = pLimit(1);
  const resize = (): void => {
    void report(resizeQueue(() => job.send({ size: terminalSize() })));
  };
  if (input === 'terminal') process.on('SIGHUP', cancel);
  if (input !== 'none') setInterval(() => void job.heartbeat(), HEARTBEAT_MS);
  let isFeeding = false;
  const ended = await job.print(true, ({ state }) => {
    // Use raw mode only while the job runs. While the job waits or is suspended, Ctrl-C must still
    // send SIGINT to this process.
    if (input === 'terminal' && process.stdin.readable)
      process.stdin.setRawMode(state === 'running');
    if (input === 'terminal' && state === 'running') interrupts = 0;
    if (isFeeding || state !== 'running' || input === 'none') return;
    isFeeding = true;
    void report(job.feed(foregroundInput()));
    if (input === 'terminal') process.stdout.on('resize', resize).emit('resize');
  });
  const code = await reportJobEnd(ended);
  // Fail if some of the job's output was lost, so that a script does not mistake truncated output
  // for a complete result.
  process.exit(code === 0 && job.hasMissedOutput ? FAILED : code);
}

/** Says why a job has ended, unless it simply exited. Returns the exit code for this command. */
export async function reportJobEnd({
  id,
  state,
  cause,
  reason,
  exitCode,
}: JobStatus): Promise<number> {
  if (reason !== '' || state === 'cancelled')
    await writeToStream(
      process.stderr,
      stderrNoteContent(`job ${id} ${state}${reason && `: ${reason}`}`).text,
    );
  if (cause === 'time-limit') return TIMED_OUT;
  return state === 'cancelled' ? exitCode || CANCELLED : (exitCode ?? FAILED);
}
