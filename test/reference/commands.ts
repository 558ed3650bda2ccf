import type { Options } from 'yargs';
import { addAllCommands, GLOBAL_FLAGS } from '../../cli/all-commands.ts';
import type { OptionTable, Program } from '../../cli/arguments.ts';
import { DOCKER_FLAGS, GATEWAY_FLAGS, SHARED_FLAGS } from '../../cli/live/settings/flags.ts';
import { RUN_FLAGS } from '../../cli/run-flags.ts';
import { TRACE_FLAGS, WINDOW_FLAGS } from '../../cli/trace/flags.ts';
import { code, page, table } from './markdown.ts';

/** Flags that several commands share. The page lists them once. */
const SHARED: Readonly<Record<string, OptionTable>> = {
  Simulation: RUN_FLAGS,
  Window: WINDOW_FLAGS,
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

  options(flags: OptionTable): this {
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

export function commandsPage(): string {
  const program = new Declared('nbos', '');
  addAllCommands(program as unknown as Program);
  return page('Commands', [
    'Every command takes `--help` and the flags below. `nbos completion` prints a completion ' +
      'script for bash or zsh. A kernel is named by its id or a prefix of it, or by its ' +
      "notebook's path or a suffix of it.",
    flagTable(Object.entries(GLOBAL_FLAGS)),
    ...program.demandCommand().runnable().flatMap(commandSection),
    ...Object.entries(SHARED).flatMap(([name, flags]) => [
      `## ${name} flags`,
      flagTable(Object.entries(flags)),
    ]),
  ]);
}

function commandSection({ usage, summary, flags, positionals }: Declared): string[] {
  const shared = Object.entries(SHARED).filter(([, group]) =>
    Object.entries(group).every(([name, flag]) => flags[name]?.describe === flag.describe),
  );
  const own = Object.entries(flags).filter(([name]) => !shared.some(([, group]) => name in group));
  const links = shared.map(([name]) => `[${name.toLowerCase()}](#${name.toLowerCase()}-flags)`);
  const more = links.length === 0 ? '' : ` Also takes the ${links.join(', ')} flags.`;
  // The usage line names the other positionals well enough.
  const explained = Object.entries(positionals).filter(
    ([name]) => !['kernel', 'host', 'name'].includes(name),
  );
  return [
    `## ${code(usage)}`,
    `${summary[0]!.toUpperCase()}${summary.slice(1)}.${more}`,
    table(
      ['Argument', 'Meaning'],
      [...explained.map(([name, each]) => [code(name), meaningOf(each)]), ...own.map(flagRow)],
    ),
  ];
}

function flagTable(flags: readonly [string, Options][]): string {
  return table(['Flag', 'Meaning'], flags.map(flagRow));
}

function flagRow([name, flag]: [string, Options]): string[] {
  const required = flag.demandOption ? ' (required)' : '';
  return [code(`--${name}`), `${meaningOf(flag)}${required}`];
}

function meaningOf({ describe = '', choices, default: value, deprecated }: Options): string {
  const isListed = choices?.every((choice) => describe.includes(String(choice))) ?? true;
  return [
    deprecated ? '(deprecated)' : '',
    describe,
    typeof deprecated === 'string' ? `(${deprecated})` : '',
    isListed ? '' : `(${choices!.join(', ')})`,
    value === undefined ? '' : `(default ${value})`,
  ]
    .filter((part) => part !== '')
    .join(' ');
}
