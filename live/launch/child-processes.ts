import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { NbosError } from '../../core/errors.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import { finishesWithin } from '../../util/async/with-timeout.ts';
import { MAX_STOP_MS } from '../protocol/shutdown-timeouts.ts';

/** Environment variable that tells a child process to exit when its parent is gone. */
const CHILD = 'NBOS_CHILD';

/** A process of the system that `nbos up --split` starts. */
export interface NbosChildProcess {
  readonly name: string;
  readonly pid: number;
  /** resolves when the child process ends, with its exit code, signal or spawn error as text */
  readonly ended: Promise<string>;
  /** Sends SIGTERM, then SIGKILL if the child outlasts its handover and its last save. */
  stop(handOverMs?: number): Promise<void>;
}

/** The command line that starts another instance of this program. */
export function selfCommandLine(): string[] {
  return [process.execPath, ...process.execArgv, process.argv[1]!];
}

/**
 * Starts an nbos command as a child process, and waits for `ready WHAT` on its stdout.
 * @returns the child and WHAT
 * @throws NbosError child-failed, with the last line of stderr, if the child exits or times out
 */
export async function startChild(
  name: string,
  words: readonly string[],
  limitMs: number,
  { variables = {}, detached = false }: { variables?: NodeJS.ProcessEnv; detached?: boolean } = {},
): Promise<{ child: NbosChildProcess; ready: string }> {
  const [node, ...program] = selfCommandLine();
  const process_ = spawn(node!, [...program, ...words], {
    // The child's stdin closes when this process ends, even if it is killed.
    stdio: ['pipe', 'pipe', 'pipe'],
    env: { ...process.env, ...variables, [CHILD]: '1' },
    detached,
  });
  process_.stdin.on('error', () => undefined);
  let said = '';
  process_.stderr.on('data', (piece: Buffer) => {
    said = (said + piece.toString()).slice(-4_000);
    process.stderr.write(piece);
  });
  const ended = endOf(process_);
  const ready = new Promise<string>((resolve) => {
    createInterface({ input: process_.stdout }).on('line', (line) => {
      if (line.startsWith('ready ')) resolve(line.slice('ready '.length));
    });
  });
  const late = new Promise<undefined>((resolve) => {
    const timer = setTimeout(() => resolve(undefined), limitMs);
    timer.unref();
    // Progress output resets the timeout, because pulling an image takes minutes.
    process_.stderr.on('data', () => void timer.refresh());
  });
  const first = await Promise.race([ready, ended.then(() => undefined), late]);
  const stop = (handOverMs = 0) => stopped(name, process_, ended, handOverMs + MAX_STOP_MS);
  const child = { name, pid: process_.pid ?? 0, ended, stop };
  if (first !== undefined) return { child, ready: first };
  await child.stop();
  const reason = said.trim().split('\n').at(-1) ?? '';
  throw new NbosError('child-failed', `${name} did not start${reason && `: ${reason}`}`);
}

/** In a child process, shuts down as on Ctrl-C once the parent is gone. */
export function exitWithParent(): void {
  const isChild = process.env[CHILD] !== undefined;
  delete process.env[CHILD];
  if (!isChild) return;
  const { stdin, stdout, stderr } = process;
  // Ignore pipe errors after the parent has exited.
  for (const stream of [stdin, stdout, stderr]) stream.on('error', () => undefined);
  stdin.once('close', () => {
    interruptController.abort();
    setTimeout(() => process.exit(1), MAX_STOP_MS).unref();
  });
  stdin.resume();
  stdin.unref();
}

function endOf(child: ChildProcess): Promise<string> {
  return new Promise((resolve) => {
    child.once('error', (error) => resolve(error.message));
    child.once('exit', (code, signal) => resolve(signal ?? `exit ${code}`));
  });
}

async function stopped(
  name: string,
  child: ChildProcess,
  ended: Promise<string>,
  limitMs: number,
): Promise<void> {
  child.kill('SIGTERM');
  if (!(await finishesWithin(ended, limitMs))) {
    child.kill('SIGKILL');
    process.stderr.write(
      `nbos: ${name} did not end within ${limitMs / 1000} s and was killed. The next start removes what it has left.\n`,
    );
  }
  await ended;
}
