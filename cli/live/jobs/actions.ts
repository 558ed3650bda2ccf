import { existsSync, fstatSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { combineGpuTypes } from '../../../core/state/gpu-type-matching.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { findGatewayAddress } from '../../../live/client/running-systems.ts';
import { type JobRequest, parseSchedulingHints } from '../../../live/gateway/index.ts';
import { JOB_ID_PATTERN, type JobStatus } from '../../../live/protocol/api/job-types.ts';
import { withSenderPrefix } from '../../../live/protocol/jupyter/user-notes.ts';
import { fileIdAt } from '../../../live/protocol/notebook/notebook-identity.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';
import {
  getNumber,
  getString,
  getStrings,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { attachToJob, isInBackground, reportJobEnd, terminalSize } from './attach.ts';
import { parseEnvFlags, parseMemoryFlag, parseNotebookParameters } from './flags.ts';
import { chooseJobKernelspec, shellEnvForJob } from './job-kernelspec-and-env.ts';
import { jobDetailsText, jobTableText } from './job-tables.ts';
import { RemoteJob } from './remote-job.ts';

/** `nbos run`: submits a command or a notebook as a job. */
export async function runJob(given: ParsedArguments): Promise<void> {
  const work = workOf(given);
  const retries = getNumber(given, 'retries') ?? 0;
  const takesInput = work.kind === 'command' && !isFlagSet(given, 'detach') && retries === 0;
  if (!takesInput && (fstatSync(0).isFIFO() || fstatSync(0).isFile()))
    printNote(
      given,
      withSenderPrefix('a notebook, or a job with --detach or --retries, gets no input.'),
    );
  const stdin = takesInput && !isInBackground();
  await submit(given, { ...work, retries, stdin, background: isFlagSet(given, 'background') });
}

function workOf(given: ParsedArguments): Partial<JobRequest> {
  // Read from the raw arguments, because yargs turns words such as 1e-3 into numbers.
  const dashes = process.argv.indexOf('--');
  const command = dashes < 0 ? [] : process.argv.slice(dashes + 1);
  const [notebook, ...more] = getStrings(given, 'notebook');
  const output = getString(given, 'output');
  const parameters = parseNotebookParameters(given);
  if (notebook?.endsWith('.ipynb') && more.length + command.length === 0) {
    if (getString(given, 'cwd') === undefined && !existsSync(notebook))
      throw new NbosError(
        'file-not-found',
        `${notebook}: no such notebook`,
        'If only the hosts have it, name its directory with --cwd.',
      );
    const gpus = gpusOfNotebook(resolve(getString(given, 'cwd') ?? '', notebook));
    // The jobs of a sweep must not write over each other's outputs.
    const usual = parameters ? notebook.replace(/ipynb$/, '{id}.ipynb') : notebook;
    return { kind: 'notebook', command: [notebook, output ?? usual], ...gpus, parameters };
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
  if (parameters !== undefined)
    throw new NbosError(
      'usage',
      'parameters are for notebooks',
      'Give a command arguments, or --env.',
    );
  return { kind: 'command', command };
}

/**
 * The type and the most GPUs that the notebook's cells request. The number is undefined, which
 * selects the gateway's default, if the file is unreadable, or if some cells request no specific
 * number and all others request less than one GPU.
 */
function gpusOfNotebook(path: string): Pick<JobRequest, 'gpus' | 'gpuType'> {
  let sources: string[];
  try {
    const { cells } = JSON.parse(readFileSync(path, 'utf8')) as { cells: Record<string, string>[] };
    const code = cells.filter((cell) => cell['cell_type'] === 'code');
    sources = code.map((cell) => [cell['source']].flat().join(''));
  } catch {
    // Ignore the error: the notebook may exist only on the hosts. If it is really missing or
    // damaged, the job itself reports that.
    return {};
  }
  let usual: number | 'default' = 'default';
  const hints = sources.map(parseSchedulingHints);
  const types = new Set(
    hints.flatMap(({ gpuType, notebookGpuType }) => [notebookGpuType, gpuType]),
  );
  const needs = hints.map(({ gpus, notebookGpus }) => {
    usual = notebookGpus ?? usual;
    return gpus ?? usual;
  });
  const max = Math.max(0, ...needs.filter((need) => need !== 'default'));
  const gpus = max < 1 && needs.includes('default') ? undefined : max;
  return { gpus, gpuType: (gpus !== 0 && combineGpuTypes(...types)) || undefined };
}

/**
 * `nbos shell`: starts an interactive shell as a job. With a KERNEL argument, opens a local shell
 * in that kernel's directory and environment instead.
 */
export async function runShellCommand(given: ParsedArguments): Promise<void> {
  if (given['kernel'] !== undefined) {
    const ofJobs = [
      'gpus',
      'gpu-type',
      'cpus',
      'memory',
      'time',
      'name',
      'env',
      'environment',
      'cwd',
    ];
    const extra = ofJobs.find((name) => given[name] !== undefined);
    if (extra !== undefined)
      throw new NbosError('usage', `shell: --${extra} is for a new shell`, 'Leave the kernel out.');
    return (await import('../inspect/migrate-sleep-and-recover.ts')).openKernelShell(given);
  }
  const isTerminal = process.stdin.isTTY && process.stdout.isTTY;
  const name = process.env['TERM'] ?? 'xterm';
  const terminal = isTerminal ? { ...terminalSize(), name } : undefined;
  await submit(given, { kind: 'shell', stdin: true, terminal });
}

async function submit(given: ParsedArguments, request: Partial<JobRequest>): Promise<void> {
  const client = new AdminClient(findGatewayAddress());
  const [name, cwd] = [getString(given, 'environment'), getString(given, 'cwd') ?? process.cwd()];
  const environment = name ? { name } : await chooseJobKernelspec(client, { ...request, cwd });
  if (environment.note) printNote(given, withSenderPrefix(environment.note));
  const body = {
    ...request,
    gpus: getNumber(given, 'gpus') ?? request.gpus,
    gpuType:
      getString(given, 'gpu-type') ??
      (getNumber(given, 'gpus') === 0 ? undefined : request.gpuType),
    cpus: getNumber(given, 'cpus'),
    memoryMb: parseMemoryFlag(given),
    timeMs: getNumber(given, 'time'),
    name: getString(given, 'name'),
    env: parseEnvFlags(given),
    shellEnv: request.kind === 'shell' ? undefined : await shellEnvForJob(client),
    environment: environment.name,
    cwd,
  };
  // A laptop's folder can have the very path of one on the server, and still hold other files.
  const folder = getString(given, 'cwd') === undefined ? await fileIdAt(cwd) : '';
  const status = await client.json<JobStatus>(`/nbos/jobs?folder=${folder}`, {
    method: 'POST',
    body,
  });
  const job = new RemoteJob(client, status.id, given);
  if (interruptController.signal.aborted) return job.stop('cancel');
  if (isFlagSet(given, 'detach')) {
    printResult(given, status.id, status);
    return job.printNotes();
  }
  if (process.stderr.isTTY) job.note(`job ${status.id}, GPUs: ${status.gpus}`);
  if (request.terminal !== undefined) return attachToJob(job, 'terminal');
  return attachToJob(job, request.stdin ? 'stream' : 'none');
}

/** `nbos logs`: the log of a job, or else the output of a kernel's cells. */
export async function showJobOrKernelLogs(given: ParsedArguments): Promise<void> {
  if (given['id'] !== undefined) return (await import('../exec/actions.ts')).showCellOutput(given);
  if (given['full'] !== undefined || given['out'] !== undefined)
    throw new NbosError('usage', '--full and --out need --id', 'Other logs are never shortened.');
  const word = requireString(given, 'kernel');
  const client = new AdminClient(findGatewayAddress());
  const isId = JOB_ID_PATTERN.test(word) && (await client.json(pathOf(word)).catch(() => false));
  const id = isId ? word : await newestJobNamed(client, word, given);
  const tail = getNumber(given, 'tail');
  if (id === undefined && tail !== undefined)
    throw new NbosError(
      'job-unknown',
      `no job has the id or name "${word}"`,
      '--tail is for jobs; for a kernel, use --cells.',
    );
  if (id === undefined) return showKernelLogs(given);
  // Ctrl-C ends this command at once, and leaves the job running.
  process.removeAllListeners('SIGINT').removeAllListeners('SIGTERM');
  const follows = isFlagSet(given, 'follow');
  const remote = new RemoteJob(client, id, given);
  if (tail !== undefined) await remote.printTail(tail);
  const job = await remote.print(follows);
  const code = job.endedAt === null ? 0 : await reportJobEnd(job);
  if (follows) process.exitCode = code;
}

async function showKernelLogs(given: ParsedArguments): Promise<void> {
  try {
    await (await import('../inspect/inspect-actions.ts')).showKernelLogs(given);
  } catch (error) {
    if (!(error instanceof NbosError && error.code === 'kernel-unknown')) throw error;
    throw new NbosError(error.code, error.message, `${error.hint} For a job's id, see nbos jobs.`);
  }
}

async function newestJobNamed(
  client: AdminClient,
  name: string,
  given: ParsedArguments,
): Promise<string | undefined> {
  // A gateway from before 0.3.0 has no jobs.
  const all = await client.json<JobStatus[]>('/nbos/jobs').catch(() => []);
  const named = all.filter((job) => job.name === name);
  const newest = named.at(-1);
  if (named.length > 1)
    printNote(
      given,
      `job ${newest!.id} of ${newest!.user} is the newest of ${named.length} with this name`,
    );
  return newest?.id;
}

/** `nbos jobs`: prints a table of all jobs or of those with a name, or all about one job. */
export async function listJobs(given: ParsedArguments): Promise<void> {
  const word = getString(given, 'job');
  const all = await new AdminClient(findGatewayAddress()).json<JobStatus[]>('/nbos/jobs');
  const jobs = word === undefined ? all : jobsCalled(word, all, all);
  if (word !== undefined && jobs[0]!.id === word)
    printResult(given, jobDetailsText(jobs[0]!), jobs[0]);
  else printResult(given, jobTableText(jobs), jobs);
}

/** The job with this id among `all`, or else those with this name among `own`. */
function jobsCalled(word: string, all: JobStatus[], own: JobStatus[]): JobStatus[] {
  const byId = all.filter(({ id }) => id === word);
  const found = byId.length > 0 ? byId : own.filter(({ name }) => name === word);
  if (found.length > 0) return found;
  const other = all.find(({ name }) => name === word);
  const hint = other
    ? `For those of ${other.user}, add --user ${other.user}.`
    : 'nbos jobs lists them.';
  throw new NbosError('job-unknown', `no job has the id or name "${word}"`, hint);
}

/**
 * The jobs that a command is about. Names and --all never reach other users' jobs
 * without --user. A mistyped word fails before any job is changed.
 */
async function selectedJobs(client: AdminClient, given: ParsedArguments): Promise<JobStatus[]> {
  const words = getStrings(given, 'jobs');
  if (isFlagSet(given, 'all') === words.length > 0)
    throw new NbosError('usage', 'expected either ids or names of jobs, or --all');
  const { identity } = await client.json<{ identity: { username: string } }>('/api/me');
  const owner = getString(given, 'user') ?? identity.username;
  if (owner !== identity.username) await refuseUnlessAdmin(client);
  const all = await client.json<JobStatus[]>('/nbos/jobs');
  const own = all.filter(({ user }) => user === owner);
  if (words.length === 0) return own.filter(({ kind, endedAt }) => kind !== 'shell' && !endedAt);
  const called = new Set(words.flatMap((word) => jobsCalled(word, all, own)));
  return [...called].filter(({ id, endedAt }) => !endedAt || words.includes(id));
}

/** The list of jobs silently lacks those of other users, so this asks a route for administrators. */
async function refuseUnlessAdmin(client: AdminClient): Promise<void> {
  await client.json('/nbos/kernels').catch((error) => {
    if (error.code !== 'token-invalid') throw error;
    const message = "only administrators may change other users' jobs";
    throw new NbosError('request-refused', message, 'Leave out --user.');
  });
}

/** `nbos cancel`: asks the gateway to cancel the given jobs, and prints the state of each. */
export async function cancelJobs(given: ParsedArguments): Promise<void> {
  const client = new AdminClient(findGatewayAddress());
  const jobs: JobStatus[] = [];
  let refusal: unknown;
  // The last job goes first, so that no waiting job starts in the place of a cancelled one.
  for (const { id } of (await selectedJobs(client, given)).reverse())
    try {
      jobs.unshift(await client.json(`${pathOf(id)}/cancel`, { method: 'POST' }));
    } catch (error) {
      // One job that is gone or refused must not keep the others running.
      if (!isAboutOneJob(error)) throw error;
      refusal = error;
    }
  if (refusal !== undefined) throw refusal;
  const lines = jobs.map(({ id, state, endedAt, cause, reason }) => {
    if (cause === 'not-stored') return `${id}: ${reason}`;
    if (endedAt === null) return `${id} is being cancelled`;
    return state === 'cancelled' ? `${id} is cancelled` : `${id} had already ${state}`;
  });
  printResult(given, lines.join('\n') || 'no unfinished jobs', jobs);
}

/** `nbos release`: lets held jobs run. A job that cannot be released does not stop the others. */
export async function releaseJobs(given: ParsedArguments): Promise<void> {
  const client = new AdminClient(findGatewayAddress());
  const held = (await selectedJobs(client, given)).filter(({ cause }) => cause === 'held');
  const jobs: JobStatus[] = [];
  for (const { id } of held)
    try {
      jobs.push(await client.json(`${pathOf(id)}/release`, { method: 'POST' }));
    } catch (error) {
      if (!isAboutOneJob(error)) throw error;
      printNote(given, `${error.message}. ${error.hint}`);
      process.exitCode = 1;
    }
  const none = held.length === 0 ? 'no held jobs' : 'no job was released';
  printResult(given, jobs.map(({ id }) => `${id} is released`).join('\n') || none, jobs);
}

function isAboutOneJob(error: unknown): error is NbosError {
  const codes = ['change-refused', 'file-unwritable', 'job-unknown', 'request-refused'];
  return error instanceof NbosError && codes.includes(error.code);
}

function pathOf(id: string): string {
  return `/nbos/jobs/${encodeURIComponent(id)}`;
}
