import { isDeepStrictEqual } from 'node:util';
import type { Options } from 'yargs';
import { addAllCommands, GLOBAL_FLAGS } from '../../../cli/all-commands.ts';
import type { CommandParser, FlagTable } from '../../../cli/arguments.ts';
import { DOCKER_FLAGS, GATEWAY_FLAGS, SHARED_FLAGS } from '../../../cli/live/setting-flags.ts';
import { SIMULATION_FLAGS } from '../../../cli/simulation-flags.ts';
import { TRACE_FLAGS, TRACE_SAMPLING_FLAGS } from '../../../cli/trace/flags.ts';
import { code, definitionList, page } from './markdown.ts';
import { settingRows } from './site-file.ts';

/** Flags that several commands share. The page lists them once. */
const SHARED: Readonly<Record<string, FlagTable>> = {
  Simulation: SIMULATION_FLAGS,
  Window: TRACE_SAMPLING_FLAGS,
  Import: TRACE_FLAGS,
  Gateway: GATEWAY_FLAGS,
  Host: SHARED_FLAGS,
  Docker: DOCKER_FLAGS,
};

/** Stands in for yargs, and keeps what a command declares. */
class Declared {
  readonly flags: Record<string, Options> = {};
  readonly positionals: Record<string, Options> = {};
  readonly children: Declared[] = [];
  readonly usage: string;
  readonly summary: string;
  #isGroup = false;

  constructor(usage: string, summary: string) {
    this.usage = usage;
    this.summary = summary;
  }

  command(name: string, summary: string, declare: (command: Declared) => void): this {
    const child = new Declared(`${this.usage} ${name}`, summary);
    declare(child);
    this.children.push(child);
    return this;
  }

  options(flags: FlagTable): this {
    Object.assign(this.flags, flags);
    return this;
  }

  positional(name: string, options: Options): this {
    this.positionals[name] = options;
    return this;
  }

  demandCommand(): this {
    this.#isGroup = true;
    return this;
  }

  /** The commands that can be run; a group such as `nbos trace` is not one. */
  runnable(): Declared[] {
    return [...(this.#isGroup ? [] : [this]), ...this.children.flatMap((each) => each.runnable())];
  }
}

/** Rows that the manual shows in full, and the words with which other lists refer to them. */
interface Source {
  readonly reference: string;
  readonly rows: readonly Row[];
}

/** An argument's name and its meaning. */
type Row = readonly [name: string, meaning: string];

/** A shorter repetition is easier to read than a link. */
const MIN_REFERRED_WORDS = 12;
const REQUIRED = ' (required)';

export function commandsPage(): string {
  const program = new Declared('nbos', '');
  addAllCommands(program as unknown as CommandParser);
  const commands = program.demandCommand().runnable();
  const sources = settingSources();
  const listOf = (rows: readonly Row[], reference: string): string => {
    const { own, references } = withoutRepeats(rows, sources);
    sources.push({ reference, rows: own });
    return definitionList([...own, ...references]);
  };
  const groups = Object.entries(SHARED).flatMap(([name, flags]) => [
    `## ${name} flags`,
    listOf(Object.entries(flags).map(flagRow), `described under ${groupLink(name)}`),
  ]);
  // Of the commands that share an argument, the one with the most flags explains it.
  const lists = new Map(
    commands
      .toSorted((a, b) => Object.keys(b.flags).length - Object.keys(a.flags).length)
      .map((each) => [each, listOf(rowsOf(each), `same as for ${commandLink(each)}`)]),
  );
  return page('Commands', [
    'Every command takes `--help` and the flags below. `nbos completion` prints a completion ' +
      'script for bash or zsh. A kernel is named by its id or a prefix of it, or by its ' +
      "notebook's path or a suffix of it.",
    definitionList(Object.entries(GLOBAL_FLAGS).map(flagRow)),
    ...commands.flatMap((each) => [`## ${code(each.usage)}`, summaryOf(each), lists.get(each)!]),
    ...groups,
  ]);
}

/** The sections of the site file, with each setting under the name of its flag. */
function settingSources(): Source[] {
  const settings = settingRows();
  return ['', 'docker', 'gateway', 'agents'].map((section) => ({
    reference: `override the [site file](site-file.md)'s ${section && `${code(section)} `}settings of the same names`,
    rows: settings
      .filter(({ path }) => path.slice(0, -1).join('.') === section)
      .map(({ path, meaning }) => [
        code(`--${path.at(-1)!.replaceAll(/[A-Z]/g, '-$&').toLowerCase()}`),
        meaning,
      ]),
  }));
}

/** Replaces the rows that a source already has by one reference to that source. */
function withoutRepeats(
  rows: readonly Row[],
  sources: readonly Source[],
): { own: readonly Row[]; references: Row[] } {
  const optional = rows.filter(([, meaning]) => !meaning.endsWith(REQUIRED));
  const [best] = sources
    .map(({ reference, rows: known }) => {
      const repeated = optional.filter((row) => known.some((each) => isDeepStrictEqual(each, row)));
      return { reference, repeated, words: repeated.flatMap(([, text]) => text.split(' ')).length };
    })
    .toSorted((a, b) => b.words - a.words);
  if (best === undefined || best.words < MIN_REFERRED_WORDS) return { own: rows, references: [] };
  const others = rows.filter((row) => !best.repeated.includes(row));
  const { own, references } = withoutRepeats(others, sources);
  const names = best.repeated.map(([name]) => name).join(', ');
  return { own, references: [[names, best.reference], ...references] };
}

function groupsOf({ flags }: Declared): [string, FlagTable][] {
  return Object.entries(SHARED).filter(([, group]) =>
    Object.entries(group).every(([name, flag]) => flags[name]?.describe === flag.describe),
  );
}

function groupLink(name: string): string {
  return `[${name} flags](#${name.toLowerCase()}-flags)`;
}

function commandLink({ usage }: Declared): string {
  const anchor = usage.replaceAll(/[^\w -]/g, '').replaceAll(' ', '-');
  return `[${code(usage.replace(/ [<[].*/, ''))}](#${anchor})`;
}

function summaryOf(command: Declared): string {
  const links = groupsOf(command).map(([name]) => groupLink(name));
  const list = new Intl.ListFormat('en-GB');
  const more = links.length === 0 ? '' : ` More flags are listed under ${list.format(links)}.`;
  return `${command.summary[0]!.toUpperCase()}${command.summary.slice(1)}.${more}`;
}

/** The command's arguments, without the flags of its groups. */
function rowsOf(command: Declared): Row[] {
  const groups = groupsOf(command);
  const own = Object.entries(command.flags).filter(
    ([name]) => !groups.some(([, group]) => name in group),
  );
  // The usage line names the other positionals well enough.
  const explained = Object.entries(command.positionals).filter(
    ([name]) => !['kernel', 'host', 'name'].includes(name),
  );
  return [
    ...explained.map(([name, each]): Row => [code(name), meaningOf(each)]),
    ...own.map(flagRow),
  ];
}

function flagRow([name, flag]: [string, Options]): Row {
  const required = flag.demandOption ? REQUIRED : '';
  return [code(`--${name}`), `${meaningOf(flag)}${required}`];
}

function meaningOf({ describe = '', choices, default: value }: Options): string {
  const isListed = choices?.every((choice) => describe.includes(String(choice))) ?? true;
  return [
    describe,
    isListed ? '' : `(${choices!.join(', ')})`,
    value === undefined ? '' : `(default ${value})`,
  ]
    .filter((part) => part !== '')
    .join(' ');
}
