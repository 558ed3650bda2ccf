import { readFileSync } from 'node:fs';
import { PassThrough, type Readable } from 'node:stream';
import pLimit from 'p-limit';
import type { JobStatus, TerminalSize } from '../../../live/api/job-types.ts';
import { type RemoteJob, write } from './remote-job.ts';

/** Exit code for a job that has none of its own, as in `docker run`. */
const FAILED = 125;
const CANCELLED = 130;
const HEARTBEAT_MS = 15_000;
const FOREGROUND_CHECK_MS = 250;

export function terminalSize(): TerminalSize {
  return { rows: process.stdout.rows, columns: process.stdout.columns };
}

/** Whether this is `nbos run … &` in a terminal, which reading the terminal would stop. */
export function isInBackground(): boolean {
  if (!process.stdin.isTTY || process.platform !== 'linux') return false;
  const stat = readFileSync('/proc/self/stat', 'utf8');
  const [, , group, , , foreground] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return group !== foreground;
}

/** Standard input, left unread between `bg` and `fg`: reading it then would stop this process. */
function foregroundInput(): Readable {
  const { stdin } = process;
  if (!stdin.isTTY) return stdin;
  const input = new PassThrough();
  let timer: NodeJS.Timeout | undefined;
  const update = (): void => {
    clearTimeout(timer);
    stdin.unpipe(input);
    // A shell need not send a signal when it brings a running process to the foreground.
    if (isInBackground()) timer = setTimeout(update, FOREGROUND_CHECK_MS);
    else stdin.pipe(input);
  };
  stdin.on('error', (error) => input.destroy(error));
  process.on('SIGCONT', update);
  update();
  return input;
}

/** Connects this process's streams and signals to a job, and exits as the job does. */
export async function attach(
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
  // A closed pipe ends the job, as in `nbos run -- yes | head`. A lost terminal does not.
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
    // While the job waits or is suspended, Ctrl-C must remain a signal for this process.
    if (input === 'terminal' && process.stdin.readable)
      process.stdin.setRawMode(state === 'running');
    if (input === 'terminal' && state === 'running') interrupts = 0;
    if (isFeeding || state !== 'running' || input === 'none') return;
    isFeeding = true;
    void report(job.feed(foregroundInput()));
    if (input === 'terminal') process.stdout.on('resize', resize).emit('resize');
  });
  const code = await reportEnd(ended);
  // A caller that redirects the output must not take a part of it for the whole.
  process.exit(code === 0 && job.hasMissedOutput ? FAILED : code);
}

/** Says why a job has ended, unless it simply exited. Returns the exit code for this command. */
export async function reportEnd({ id, state, reason, exitCode }: JobStatus): Promise<number> {
  if (reason !== '' || state === 'cancelled')
    await write(process.stderr, `NotebookOS: job ${id} ${state}${reason && `: ${reason}`}\n`);
  return state === 'cancelled' ? exitCode || CANCELLED : (exitCode ?? FAILED);
}
