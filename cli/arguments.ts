import { join as shellJoin } from 'shlex';
import type { Argv, Options } from 'yargs';
import { parseDurationOption } from '../core/config/duration.ts';
import { NbosError } from '../core/errors.ts';

/** Parsed options of a command by their names on the command line. */
export type ParsedArguments = Readonly<Record<string, unknown>>;
/** The yargs parser on which `nbos` commands are registered. */
export type CommandParser = Argv;
/** The yargs definitions of a command's flags or positional arguments, by name. */
export type FlagTable = Readonly<Record<string, Options>>;

/** Registers the command `nbos NAME`. `run` is called with the validated arguments. */
export function addCommand(
  program: CommandParser,
  name: string,
  summary: string,
  options: FlagTable,
  run: (given: ParsedArguments) => Promise<void> | void,
  positionals: FlagTable = {},
): CommandParser {
  return program.command(
    name,
    summary,
    (command) => {
      for (const [word, positional] of Object.entries(positionals))
        command.positional(word, positional as never);
      return command.options(options);
    },
    (given) => run(given as ParsedArguments),
  );
}

/** Adds `nbos NAME WORD …`, a group of commands. */
export function addCommandGroup(
  program: CommandParser,
  name: string,
  summary: string,
  fill: (group: CommandParser) => CommandParser,
): CommandParser {
  return program.command(
    name,
    summary,
    (group) => fill(group).demandCommand(1, `${name}: name one of its commands`),
    () => undefined,
  );
}

/** Defines a command-line option that takes one string value. */
export function stringOption(describe: string, more: Options = {}): Options {
  return { type: 'string', requiresArg: true, describe, ...more };
}

/**
 * Defines an option that the help shows as a number. It is a string too, whose text yargs leaves
 * as it is. So a word such as `default` arrives, and an error can quote what was typed.
 */
export function numberOrStringOption(describe: string, more: Options = {}): Options {
  return stringOption(describe, { number: true, ...more });
}

/** Defines an option that takes an integer of at least `min`. Other values cause a usage error. */
export function integerOption(
  name: string,
  min: number,
  describe: string,
  more: Options = {},
): Options {
  return boundedIntegerOption(name, [min, Number.MAX_SAFE_INTEGER], describe, more);
}

/** An option that takes a TCP port. `min` 0 allows port 0, which means any free port. */
export function portOption(min: 0 | 1, describe: string): Options {
  return boundedIntegerOption('port', [min, 65_535], describe);
}

/** An option that takes a whole number between two limits. */
export function boundedIntegerOption(
  name: string,
  [min, max]: [number, number],
  describe: string,
  more: Options = {},
): Options {
  const from = min > Number.MIN_SAFE_INTEGER ? ` from ${min}` : '';
  const to = max < Number.MAX_SAFE_INTEGER ? ` to ${max}` : '';
  return numberOrStringOption(describe, {
    ...(more.default !== undefined && { defaultDescription: String(more.default) }),
    ...more,
    coerce: once(name, (text) => {
      const value = Number(text);
      const fits = Number.isSafeInteger(value) && value >= min && value <= max;
      if (text.trim() !== '' && fits) return value;
      const expected = `expected a whole number${from}${to}`;
      throw new NbosError('usage', `--${name}: ${expected}, found "${text}"`);
    }),
  });
}

/** An option that takes a finite number that is at least `min`. */
export function numberOption(
  name: string,
  min: number,
  describe: string,
  more: Options = {},
): Options {
  return numberOrStringOption(describe, {
    ...more,
    coerce: once(name, (text) => {
      const value = Number(text);
      if (text.trim() !== '' && Number.isFinite(value) && value >= min) return value;
      throw new NbosError('usage', `--${name}: expected a number from ${min}, found "${text}"`);
    }),
  });
}

/** Defines an option that takes a duration such as `5s`, and parses it to milliseconds. */
export function durationOption(name: string, describe: string, more: Options = {}): Options {
  return stringOption(describe, {
    ...more,
    coerce: once(name, (text) => parseDurationOption(`--${name}`, text)),
  });
}

export function booleanOption(describe: string): Options {
  return { type: 'boolean', describe };
}

/**
 * Wraps the parser of an option's text so that giving the option twice is a usage error. Default
 * values that are declared as strings go through the parser too.
 */
function once<T>(name: string, read: (text: string) => T): (given: unknown) => T | undefined {
  return (given) => {
    if (given === undefined) return undefined;
    if (Array.isArray(given)) throw new NbosError('usage', `--${name} is given twice`);
    return typeof given === 'string' ? read(given) : (given as T);
  };
}

/** The text of an option that takes one word; undefined where it is not given. */
export function getString(given: ParsedArguments, name: string): string | undefined {
  const value = given[name];
  if (Array.isArray(value)) throw new NbosError('usage', `--${name} is given twice`);
  return value === undefined ? undefined : String(value);
}

/** The text of a required option or positional argument. */
export function requireString(given: ParsedArguments, name: string): string {
  const text = getString(given, name);
  if (text === undefined) throw new NbosError('usage', `--${name} must be given`);
  if (text === '') throw new NbosError('usage', `--${name}: expected a value, found none`);
  return text;
}

export function getNumber(given: ParsedArguments, name: string): number | undefined {
  return given[name] as number | undefined;
}

export function isFlagSet(given: ParsedArguments, name: string): boolean {
  const value = given[name];
  return Array.isArray(value) ? value.at(-1) === true : value === true;
}

/** True for --NAME, false for --no-NAME, undefined if neither is given. */
export function getBoolean(given: ParsedArguments, name: string): boolean | undefined {
  return given[name] === undefined ? undefined : isFlagSet(given, name);
}

/** All values of a repeatable option or positional argument; empty if none was given. */
export function getStrings(given: ParsedArguments, name: string): string[] {
  const value = given[name];
  if (value === undefined) return [];
  return Array.isArray(value) ? value.map(String) : [String(value)];
}

/** Parses a comma-separated value, as in `--policies a,b,c`. */
export function parseCommaList(name: string, text: string): string[] {
  const words = text.split(',').map((each) => each.trim());
  if (words.some((each) => each === '') || words.length === 0)
    throw new NbosError('usage', `--${name}: expected names separated by commas, found "${text}"`);
  return words;
}

/** Prints the outcome: `json` with --json, nothing with --quiet, else `text`. */
export function printResult(given: ParsedArguments, text: string, json: unknown): void {
  if (isFlagSet(given, 'json')) process.stdout.write(`${JSON.stringify(json, null, 2)}\n`);
  else if (!isFlagSet(given, 'quiet'))
    process.stdout.write(text.endsWith('\n') ? text : `${text}\n`);
}

/** The command that was typed, quoted so that it can be pasted into a shell. */
export function quotedCommandLine(): string {
  return `nbos ${shellJoin(process.argv.slice(2))}`;
}

/** Prints a note to stderr, which keeps stdout clean for the result. */
export function printNote(given: ParsedArguments, text: string): void {
  if (!isFlagSet(given, 'quiet')) process.stderr.write(`${text}\n`);
}
