// The command `nbos`: parses the command line, handles signals and prints errors.
import { existsSync, readFileSync } from 'node:fs';
import yargs from 'yargs';
import { NbosError } from '../core/errors.ts';
import { toOutOfMemoryError, watchHeap } from '../experiments/run/heap-limits.ts';
import { interruptController } from '../util/async/ctrl-c-controller.ts';
import { sourceMapStack } from '../util/source-map-stack.ts';
import { nearestWord } from '../util/text/suggest.ts';
import { addAllCommands, GLOBAL_FLAGS } from './all-commands.ts';
import type { CommandParser } from './arguments.ts';
import { groupHelpByAudience, SHORT_HELP } from './help.ts';

const INTERRUPTED = 130;
const WIDEST = 100;
/** Batch commands that hold a trace or its results in memory. Their heap usage is watched. */
const OFFLINE = /^(trace|simulate|compare|experiment|plan|report|fidelity|demo)$/;
const SEE_HELP = 'Add --help for usage.';

/** Reads package.json, whose relative path differs between the source and the build. */
function version(): string {
  const places = ['../package.json', '../../package.json'].map(
    (at) => new URL(at, import.meta.url),
  );
  const file = places.find((place) => existsSync(place))!;
  return (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version;
}

/** Builds the yargs parser with all commands. */
function build(words: readonly string[]): CommandParser {
  const program: CommandParser = yargs([...words])
    .scriptName('nbos')
    .usage('Usage: $0 <command> [options]')
    .parserConfiguration({ 'camel-case-expansion': false, 'strip-dashed': true })
    .options(GLOBAL_FLAGS)
    .strict()
    .demandCommand(1, 'name a command; nbos --help lists them')
    .version(version())
    .help()
    .alias('help', 'h')
    .wrap(Math.min(WIDEST, process.stdout.columns ?? WIDEST))
    .exitProcess(false)
    .fail((message, error) => {
      throw error ?? usageError(message, program);
    })
    .completion('completion', 'print the script that completes nbos in bash or zsh');
  addAllCommands(program);
  return program;
}

/** Converts a yargs message into a usage error, with a suggestion for an unknown word. */
function usageError(message: string, at: CommandParser): NbosError {
  const unknown = /^Unknown (argument|command)s?: (.+)$/.exec(message);
  const known = knownWords(at);
  if (unknown === null) {
    // yargs complains of what is missing first, although a misspelt option is often the reason.
    const fault = missingWord(message, at) ?? usageFault(message);
    const misspelt = unknownOption(known.options);
    if (misspelt === undefined) return fault;
    const near = nearestWord(misspelt, known.options);
    const named = `unknown option --${misspelt}, and ${fault.message}`;
    return new NbosError('usage', named, near ? `Did you mean --${near}?` : SEE_HELP);
  }
  const word = unknown[2]!.split(', ')[0]!;
  const option = nearestWord(word, known.options);
  const command = nearestWord(word, known.commands);
  const asOption = process.argv.some((given) => given.replace(/=.*/, '') === `--${word}`);
  if (asOption && process.argv[2] === 'run' && !process.argv.includes('--'))
    return new NbosError(
      'usage',
      `unknown option --${word}`,
      'Put "--" before a command: nbos run --gpus 1 -- python train.py --lr 3',
    );
  if (asOption && word === 'data')
    return new NbosError(
      'usage',
      'unknown option --data: this command reads no data directory',
      'Commands for a running system use the one that you started last, or that of NBOS_URL.',
    );
  if (word === process.argv[2] && ['stop', 'down'].includes(word))
    return new NbosError(
      'usage',
      `there is no command "${word}"`,
      'Stop nbos up, gateway or agent with Ctrl-C or SIGTERM, and a job with nbos cancel.',
    );
  const near = asOption ? option && `--${option}` : (command ?? (option && `--${option}`));
  return new NbosError(
    'usage',
    asOption ? `unknown option --${word}` : `unknown word "${word}"`,
    near ? `Did you mean ${near}?` : SEE_HELP,
  );
}

/** Names the missing positional argument; yargs only reports a count. */
function missingWord(message: string, at: CommandParser): NbosError | undefined {
  const [, got] = /^Not enough non-option arguments: got (\d+)/.exec(message) ?? [];
  if (got === undefined) return undefined;
  const inside = at as unknown as {
    getInternalMethods(): { getUsageInstance(): { getUsage(): [string, string][] } };
  };
  const [[usage] = ['']] = inside.getInternalMethods().getUsageInstance().getUsage();
  const name = usage.match(/<[\w.]+>/g)?.[Number(got)] ?? 'a word';
  return new NbosError('usage', `${name} is missing: ${usage.replace('$0', 'nbos')}`, SEE_HELP);
}

/** Converts the remaining yargs messages into usage errors. */
function usageFault(message: string): NbosError {
  const missing = /^Missing required arguments?: (.+)$/.exec(message);
  if (missing !== null) {
    const names = missing[1]!.split(', ').map((name) => `--${name}`);
    return new NbosError('usage', `${names.join(' and ')} must be given`, SEE_HELP);
  }
  const choice = /Argument: ([\w-]+), Given: (.+), Choices: (.+)$/.exec(oneLine(message));
  if (choice !== null) {
    const [, name, given, choices] = choice;
    return new NbosError(
      'usage',
      `--${name}: expected one of ${choices!.replaceAll('"', '')}, found ${given}`,
    );
  }
  return new NbosError('usage', decapitalize(oneLine(message)), SEE_HELP);
}

/** The first option on the command line that is none of `known`. */
function unknownOption(known: readonly string[]): string | undefined {
  const words = process.argv.slice(2);
  const end = words.indexOf('--');
  return words
    .slice(0, end < 0 ? words.length : end)
    .flatMap((given) => /^--([a-z][\w-]*)/.exec(given)?.[1] ?? [])
    .find((name) => !known.includes(name) && !known.includes(name.replace(/^no-/, '')));
}

/** The options and commands that yargs knows so far, read by methods that its typings omit. */
function knownWords(at: CommandParser): { options: string[]; commands: string[] } {
  const inside = at as unknown as {
    getOptions(): { key: Record<string, unknown> };
    getInternalMethods(): { getCommandInstance(): { getCommands(): string[] } };
  };
  return {
    options: Object.keys(inside.getOptions().key),
    commands: inside.getInternalMethods().getCommandInstance().getCommands(),
  };
}

function decapitalize(text: string): string {
  return text.charAt(0).toLowerCase() + text.slice(1);
}

/** Prints an error on one line; a stack follows only for a bug, or with NBOS_LOG=debug. */
function complain(thrown: unknown): void {
  const error = toOutOfMemoryError(thrown) ?? thrown;
  if (interruptController.signal.aborted) {
    const isTold = error instanceof NbosError && error.code === 'interrupted';
    const message = isTold ? `${error.message}. ${error.hint}`.trim() : 'nothing was finished';
    process.stderr.write(`interrupted: ${message}\n`);
    process.exitCode = INTERRUPTED;
    return;
  }
  process.exitCode = 1;
  if (error instanceof Error && error.name === 'YError') {
    process.stderr.write(`usage: ${decapitalize(oneLine(error.message))}\n`);
    return;
  }
  if (error instanceof NbosError && error.code !== 'invariant-violated') {
    const hint = error.hint === '' ? '' : ` ${error.hint}`;
    const stop = error.hint !== '' && /\w$|["')\]>]$/.test(error.message) ? '.' : '';
    process.stderr.write(`${error.code}: ${oneLine(`${error.message}${stop}${hint}`)}\n`);
    if (isDebugging && error.cause instanceof Error)
      process.stderr.write(`caused by ${sourceMapStack(error.cause.stack ?? '')}\n`);
    return;
  }
  const system = systemFault(error);
  if (system !== undefined) process.stderr.write(`${system}\n`);
  else
    process.stderr.write(
      `bug: ${error instanceof Error ? sourceMapStack(error.stack ?? '') : String(error)}\n`,
    );
}

function oneLine(text: string): string {
  return text.replaceAll(/\s*\n\s*/g, ' ');
}

/** Formats file system errors that were not wrapped in an NbosError. */
function systemFault(error: unknown): string | undefined {
  const { code, path, message } = error as NodeJS.ErrnoException;
  if (typeof code !== 'string') return undefined;
  const meanings: Record<string, string> = {
    ENOSPC: 'file-unwritable: no space left on the disk',
    EACCES: 'file-unwritable: permission denied',
    EPERM: 'file-unwritable: not permitted',
    EROFS: 'file-unwritable: the file system is read-only',
    ENOTDIR: 'file-unwritable: a part of the path is not a folder',
    EISDIR: 'file-not-found: a folder where a file was expected',
    ENOENT: 'file-not-found: no such file or folder',
    EMFILE: 'file-unwritable: too many open files',
  };
  const meaning = meanings[code];
  return meaning === undefined ? undefined : `${meaning}: ${path ?? oneLine(message)}`;
}

/** Exits successfully when the reader closes the pipe, as `| head` does. */
function quietOnClosedPipe(stream: NodeJS.WriteStream): void {
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE') process.exit(0);
    throw error;
  });
}

const isDebugging = ['debug', 'trace'].includes(process.env['NBOS_LOG'] ?? '');
if (isDebugging) Error.stackTraceLimit = 50;
quietOnClosedPipe(process.stdout);
quietOnClosedPipe(process.stderr);
for (const signal of ['SIGINT', 'SIGTERM'] as const)
  process.on(signal, () => {
    // A second signal exits immediately.
    if (interruptController.signal.aborted) process.exit(INTERRUPTED);
    interruptController.abort();
  });
const giveUp = (error: unknown): void => {
  complain(error);
  process.exit();
};
process.on('uncaughtException', giveUp);
const words = process.argv.slice(2);
const isOffline = OFFLINE.test(words[0] ?? '');
const heapWatch = isOffline ? watchHeap(giveUp) : undefined;
try {
  if (/^(--help|-h|help)$/.test(words.join(' '))) process.stdout.write(`${SHORT_HELP}\n`);
  else if (/^((--help|-h|help) --all|--all (--help|-h))$/.test(words.join(' ')))
    process.stdout.write(`${groupHelpByAudience(await build([]).getHelp())}\n`);
  else await build(words).parseAsync();
  // Report an interruption, except for offline commands such as `simulate`: if one of those returns
  // without throwing, it has finished its work despite the signal.
  if (interruptController.signal.aborted && !isOffline) complain(interruptController.signal.reason);
} catch (error) {
  complain(error);
}
clearInterval(heapWatch);
// Idle workers and watchers of a failed command must not keep the program alive.
if (process.exitCode) process.exit();
