import { existsSync, fstatSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { formatDuration } from '../../../core/config/duration.ts';
import { shellWord } from '../../../core/config/shell-word.ts';
import { NbosError } from '../../../core/errors.ts';
import { JOB_ID, type JobStatus } from '../../../live/api/job-types.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { findSystem } from '../../../live/client/running.ts';
import { type JobRequest, readHints } from '../../../live/gateway/index.ts';
import { textTable } from '../../../traces/files/text-table.ts';
import {
  type Arguments,
  demandedText,
  interruption,
  isSet,
  numberOf,
  printNote,
  printResult,
  textOf,
  wordsOf,
} from '../../arguments.ts';
import { attach, isInBackground, reportEnd, terminalSize } from './attach.ts';
import { RemoteJob } from './remote-job.ts';

const COMMAND_COLUMNS = 60;
const FAILURES_EXPLAINED = 3;

/** `nbos run`: submits a command or a notebook as a job. */
export async function runJob(given: Arguments): Promise<void> {
  const work = workOf(given);
  const retries = numberOf(given, 'retries') ?? 0;
  const takesInput = work.kind === 'command' && !isSet(given, 'detach') && retries === 0;
  if (!takesInput && (fstatSync(0).isFIFO() || fstatSync(0).isFile()))
    printNote(given, 'NotebookOS: a notebook, or a job with --detach or --retries, gets no input.');
  const stdin = takesInput && !isInBackground();
  await submit(given, { ...work, retries, stdin, background: isSet(given, 'background') });
}

function workOf(given: Arguments): Partial<JobRequest> {
  // Read from the raw arguments, because yargs turns words such as 1e-3 into numbers.
  const dashes = process.argv.indexOf('--');
  const command = dashes < 0 ? [] : process.argv.slice(dashes + 1);
  const [notebook, ...more] = wordsOf(given, 'notebook');
  const output = textOf(given, 'output');
  if (notebook?.endsWith('.ipynb') && more.length + command.length === 0) {
    if (textOf(given, 'cwd') === undefined && !existsSync(notebook))
      throw new NbosError(
        'file-not-found',
        `${notebook}: no such notebook`,
        'If only the hosts have it, name its directory with --cwd.',
      );
    const gpus = gpusOfNotebook(resolve(textOf(given, 'cwd') ?? '', notebook));
    return { kind: 'notebook', command: [notebook, output ?? notebook], gpus };
  }
  if (notebook !== undefined || command.length === 0)
    throw new NbosError(
      'usage',
      'run: expected one .ipynb file, or "--" and a command',
      'For example: nbos run --gpus 1 -- python train.py',
    );
  if (output !== undefined)
    throw new NbosError(
      'usage',
      '--output is for notebooks',
      "Redirect a command's output with >.",
    );
  return { kind: 'command', command };
}

/**
 * The largest number of GPUs that any cell of the notebook requests. Returns undefined, which
 * selects the gateway's default, if the file is unreadable, or if some cells request no specific
 * number and all others request less than one GPU.
 */
function gpusOfNotebook(path: string): number | undefined {
  let sources: string[];
  try {
    const { cells } = JSON.parse(readFileSync(path, 'utf8')) as { cells: Record<string, string>[] };
    const code = cells.filter((cell) => cell['cell_type'] === 'code');
    sources = code.map((cell) => [cell['source']].flat().join(''));
  } catch {
    // Ignore the error: the notebook may exist only on the hosts. If it is really missing or
    // damaged, the job itself reports that.
    return undefined;
  }
  let usual: number | 'default' = 'default';
  const needs = sources.map(readHints).map(({ gpus, notebookGpus }) => {
    usual = notebookGpus ?? usual;
    return gpus ?? usual;
  });
  const most = Math.max(0, ...needs.filter((need) => need !== 'default'));
  return most < 1 && needs.includes('default') ? undefined : most;
}

/**
 * `nbos shell`: starts an interactive shell as a job. With a KERNEL argument, opens a local shell
 * in that kernel's directory and environment instead.
 */
export async function openShell(given: Arguments): Promise<void> {
  if (given['kernel'] !== undefined) {
    const extra = ['gpus', 'environment', 'cwd'].find((name) => given[name] !== undefined);
    if (extra !== undefined)
      throw new NbosError('usage', `shell: --${extra} is for a new shell`, 'Leave the kernel out.');
    return (await import('../inspect/change-actions.ts')).openShell(given);
  }
  const isTerminal = process.stdin.isTTY && process.stdout.isTTY;
  const name = process.env['TERM'] ?? 'xterm';
  const terminal = isTerminal ? { ...terminalSize(), name } : undefined;
  await submit(given, { kind: 'shell', stdin: true, terminal });
}

async function submit(given: Arguments, request: Partial<JobRequest>): Promise<void> {
  const client = new AdminClient(findSystem());
  const body = {
    ...request,
    gpus: numberOf(given, 'gpus') ?? request.gpus,
    environment: textOf(given, 'environment'),
    cwd: textOf(given, 'cwd') ?? process.cwd(),
  };
  const status = await client.json<JobStatus>('/nbos/jobs', { method: 'POST', body });
  const job = new RemoteJob(client, status.id, given);
  if (interruption.signal.aborted) return job.stop('cancel');
  if (isSet(given, 'detach')) return printResult(given, status.id, status);
  if (process.stderr.isTTY) job.note(`job ${status.id}, GPUs: ${status.gpus}`);
  if (request.terminal !== undefined) return attach(job, 'terminal');
  return attach(job, request.stdin ? 'stream' : 'none');
}

/** `nbos logs`: the log of a job, or else the output of a kernel's cells. */
export async function showLogs(given: Arguments): Promise<void> {
  const id = demandedText(given, 'kernel');
  const client = new AdminClient(findSystem());
  const isJob = JOB_ID.test(id) && (await client.json(pathOf(id)).catch(() => false));
  if (!isJob) return (await import('../inspect/inspect-actions.ts')).showLogs(given);
  // Ctrl-C ends this command at once, and leaves the job running.
  process.removeAllListeners('SIGINT').removeAllListeners('SIGTERM');
  const follows = isSet(given, 'follow');
  const job = await new RemoteJob(client, id, given).print(follows);
  const code = job.endedAt === null ? 0 : await reportEnd(job);
  if (follows) process.exitCode = code;
}

/** `nbos jobs`: prints a table of the batch jobs, or of the one job whose id is given. */
export async function listJobs(given: Arguments): Promise<void> {
  const id = textOf(given, 'job');
  const path = id === undefined ? '/nbos/jobs' : pathOf(id);
  const answer = await new AdminClient(findSystem()).json<JobStatus | JobStatus[]>(path);
  printResult(given, jobsText([answer].flat()), answer);
}

/** `nbos cancel`: asks the gateway to cancel the given jobs, and prints the state of each. */
export async function cancelJobs(given: Arguments): Promise<void> {
  const client = new AdminClient(findSystem());
  const paths = wordsOf(given, 'jobs').map(pathOf);
  // Look up every job first, so that a mistyped id fails before any job is cancelled.
  for (const path of paths) await client.json(path);
  const jobs: JobStatus[] = [];
  for (const path of paths) jobs.push(await client.json(`${path}/cancel`, { method: 'POST' }));
  const lines = jobs.map(({ id, state, endedAt }) => {
    if (endedAt === null) return `${id} is being cancelled`;
    return state === 'cancelled' ? `${id} is cancelled` : `${id} had already ${state}`;
  });
  printResult(given, lines.join('\n'), jobs);
}

function pathOf(id: string): string {
  return `/nbos/jobs/${encodeURIComponent(id)}`;
}

function jobsText(jobs: readonly JobStatus[]): string {
  if (jobs.length === 0) return 'no jobs';
  const rows = jobs.map((job) => {
    const words =
      job.kind === 'command' ? job.command.map(shellWord).join(' ') : (job.command[0] ?? '(shell)');
    return [
      job.id,
      job.user,
      job.state,
      `${job.exitCode ?? '-'}`,
      `${job.gpus}`,
      job.host || '-',
      `${elapsed(job.submittedAt, null)} ago`,
      job.startedAt === null ? '-' : elapsed(job.startedAt, job.endedAt),
      printable(words.length > COMMAND_COLUMNS ? `${words.slice(0, COMMAND_COLUMNS)}…` : words),
    ];
  });
  const header = ['job', 'user', 'state', 'exit', 'GPUs', 'host', 'submitted', 'time', 'command'];
  return (
    textTable(header, rows) +
    reasonLines(jobs)
      .map((line) => `${printable(line)}\n`)
      .join('')
  );
}

/**
 * Lines to print below the job table: why the latest failed jobs ended, then why unfinished jobs
 * are waiting. The waiting jobs come last, so that they do not scroll off the screen.
 */
export function reasonLines(jobs: readonly JobStatus[]): string[] {
  const explained = jobs.filter(({ reason }) => reason !== '');
  const ended = explained.filter(({ endedAt }) => endedAt !== null);
  const lines = ended
    .filter(({ state }) => state !== 'cancelled' || jobs.length === 1)
    .sort((a, b) => a.endedAt!.localeCompare(b.endedAt!))
    .slice(-FAILURES_EXPLAINED)
    .map(({ id, reason }) => `${id}: ${reason}`);
  if (ended.length > lines.length) lines.push('"nbos jobs ID" says why any other job ended.');
  const idsByReason = new Map<string, string[]>();
  for (const { id, reason, endedAt } of explained)
    if (endedAt === null) idsByReason.set(reason, [...(idsByReason.get(reason) ?? []), id]);
  for (const [reason, [first, ...more]] of idsByReason)
    lines.push(`${first}${more.length > 0 ? ` and ${more.length} more` : ''}: ${reason}`);
  return lines;
}

/**
 * Replaces control characters with spaces. An administrator's job list shows other users' text,
 * which could otherwise send escape sequences to the terminal.
 */
function printable(text: string): string {
  return text.replaceAll(/\p{Cc}/gu, ' ');
}

function elapsed(from: string, to: string | null): string {
  const ms = (to === null ? Date.now() : Date.parse(to)) - Date.parse(from);
  return formatDuration(1000 * Math.max(1, Math.round(ms / 1000)));
}
