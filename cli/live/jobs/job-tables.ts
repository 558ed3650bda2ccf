import { formatDuration } from '../../../core/config/duration.ts';
import { shellQuote } from '../../../core/config/shell-quote.ts';
import type { JobStatus } from '../../../live/protocol/api/job-types.ts';
import { textTable } from '../../../util/text/text-table.ts';

const COMMAND_COLUMNS = 60;
const FAILURES_EXPLAINED = 3;

/** The table of `nbos jobs`. */
export function jobTableText(jobs: readonly JobStatus[]): string {
  if (jobs.length === 0) return 'no jobs';
  const commands = shortenCommands(jobs.map(commandOf));
  const named = (name: string): string[] => (jobs.some((job) => job.name) ? [name || '-'] : []);
  const rows = jobs.map((job, at) => [
    job.id,
    job.user,
    job.cause === 'held' ? 'held' : job.state,
    `${job.exitCode ?? '-'}`,
    `${job.gpus}`,
    job.host || '-',
    `${elapsed(job.submittedAt, null)} ago`,
    job.startedAt === null ? '-' : elapsed(job.startedAt, job.endedAt),
    ...named(job.name),
    printable(commands[at]!),
  ]);
  const header = ['job', 'user', 'state', 'exit', 'GPUs', 'host', 'submitted', 'time'];
  return (
    textTable([...header, ...named('name'), 'command'], rows) + linesText(jobReasonLines(jobs))
  );
}

/** All about one job. A gateway of 0.3.0 lacks some of the fields. */
export function jobDetailsText(job: JobStatus): string {
  const facts = Object.entries({
    command: commandOf(job),
    output: job.kind === 'notebook' && job.command[1],
    directory: job.cwd,
    variables: job.env?.join(', '),
    cores: job.cpus,
    memory: job.memoryMb && `${job.memoryMb} MB`,
    'time limit': job.timeMs && formatDuration(job.timeMs),
    retries: job.retries && `${job.restarts} of ${job.retries} used`,
  });
  const lines = facts.flatMap(([name, value]) => (value ? [`${name}: ${value}`] : []));
  return jobTableText([job]) + linesText(lines);
}

function commandOf({ kind, command, parameters = {}, leftRunning = [] }: JobStatus): string {
  if (leftRunning.length > 0) return `(closed terminal) ${leftRunning.join(', ')}`;
  if (kind === 'command') return command.map(shellQuote).join(' ');
  const values = Object.entries(parameters).map(([name, value]) => `${name}=${value}`);
  return [command[0] ?? '(shell)', ...values].join(' ');
}

/** Shortens long commands to their start, and the words in which they differ from similar ones. */
export function shortenCommands(commands: readonly string[]): string[] {
  const split = commands.map((command) => command.split(' '));
  const programOf = ([program, script = '']: string[]): string =>
    /^[\w./-]+\.[a-z]{1,2}$/i.test(script) ? `${program} ${script}` : program!;
  // A word counts with the flag before it, since the same value can follow several flags.
  const keysOf = (words: string[]): string[] =>
    words.map((word, at) => [programOf(words), flagBefore(words, at), word].join('\0'));
  const counts = new Map<string, number>();
  for (const words of split)
    for (const key of new Set(keysOf(words))) counts.set(key, (counts.get(key) ?? 0) + 1);
  const texts = split.map((words) => {
    const shared = keysOf(words).map((key) => counts.get(key)!);
    const head = programOf(words).split(' ').length;
    let text = words.join(' ');
    // Leave out the commonest words first, and never the rarest.
    for (const max of [...new Set(shared)].sort((a, b) => b - a).slice(1)) {
      if (text.length <= COMMAND_COLUMNS) break;
      const isKept = (at: number): boolean =>
        at < head || shared[at]! <= max || (!!flagBefore(words, at + 1) && shared[at + 1]! <= max);
      text = words
        .flatMap((word, at) => (isKept(at) ? [word] : isKept(at - 1) ? ['…'] : []))
        .join(' ');
    }
    const isAlone = shared.every((count) => count === shared[0]);
    const half = isAlone ? COMMAND_COLUMNS / 2 : COMMAND_COLUMNS;
    return text.length > 2 * half ? `${text.slice(0, half)}…${text.slice(-half)}` : text;
  });
  // Different commands must never look alike, so those are shown whole.
  const lastWith = new Map(texts.map((text, at) => [text, commands[at]]));
  const ambiguous = new Set(texts.filter((text, at) => lastWith.get(text) !== commands[at]));
  return texts.map((text, at) => (ambiguous.has(text) ? commands[at]! : text));
}

function flagBefore(words: readonly string[], at: number): string {
  return /^--?[a-z][^=]*$/i.exec(words[at - 1] ?? '')?.[0] ?? '';
}

function linesText(lines: readonly string[]): string {
  return lines.map((line) => `${printable(line)}\n`).join('');
}

/**
 * Lines to print below the job table: why the latest failed jobs ended, then why unfinished jobs
 * are waiting. The waiting jobs come last, so that they do not scroll off the screen.
 */
export function jobReasonLines(jobs: readonly JobStatus[]): string[] {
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
    if (endedAt === null) idsByReason.getOrInsert(reason, []).push(id);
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
