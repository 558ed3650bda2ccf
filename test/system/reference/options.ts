import { isDeepStrictEqual } from 'node:util';
import { upCommandDefaults } from '../../../cli/live/serve/up-defaults.ts';
import type { OptionDefinition, OptionGroup } from '../../../core/config/option.ts';
import { OPTIONS } from '../../../core/config/options.ts';
import { LIVE_OPTIONS } from '../../../live/options.ts';
import { INTERNAL_OPTIONS } from '../../../live/site/internal-options.ts';
import { COMMON_OPTIONS_BY_GOAL } from '../../../live/site/options-by-operator-goal.ts';
import { SIMULATOR_OPTIONS } from '../../../live/site/simulator-only-options.ts';
import { legalValuesText } from '../../../util/config/config-schema.ts';
import { code, page, table } from './markdown.ts';

const HEADINGS: Readonly<Record<OptionGroup, string>> = {
  cluster: 'Cluster',
  policy: 'Policy',
  scaling: 'Autoscaling',
  subscription: 'Oversubscription',
  execution: 'Queues and executions',
  cards: 'GPU memory between cells',
  turns: 'Fair turns',
  prewarm: 'Prewarming',
  reclamation: 'Idle reclamation',
  latency: 'Latencies and speeds',
  faults: 'Simulated faults',
  money: 'Prices',
  replay: 'Trace replay',
  output: 'Reports',
  sleep: 'Live system: hibernation',
  gateway: 'Live system: gateway',
  http: 'Live system: HTTP and login',
  host: 'Live system: hosts',
  kernel: 'Live system: kernels',
};

const UP_DEFAULTS = await upCommandDefaults();

export function optionsPage(): string {
  const all: Record<string, OptionDefinition> = { ...OPTIONS, ...LIVE_OPTIONS };
  const leading = Object.values(COMMON_OPTIONS_BY_GOAL).flat();
  const others = Object.keys(all).filter(
    (name) => !leading.includes(name) && !INTERNAL_OPTIONS.has(name),
  );
  const section = (heading: string, names: readonly string[]): string[] => {
    const rows = names.map((name) => [withDefaults(name, all[name]!), meaningOf(all[name]!)]);
    return rows.length === 0
      ? []
      : [`### ${heading}`, table(['Option and default', 'Meaning'], rows)];
  };
  const byGroup = (names: readonly string[]): string[] =>
    Object.entries(HEADINGS).flatMap(([group, heading]) =>
      section(
        heading,
        names.filter((name) => all[name]!.group === group),
      ),
    );
  return page('Options', [
    'Set options with `--set name=value` or `--config file.json`. Option names end in their unit, and ' +
      'times in ms may be written like `30s` or `17.5h`. A ' +
      'distribution is a list of `[percent, ms]` points. `nbos config` lists the options with their legal values and ' +
      'the source of each default; with `--json`, it prints long defaults in full.',
    'Policies override some defaults. If an option has a different default under a plain `nbos up`, the tables ' +
      'add that default in parentheses. `nbos config --effective` shows the values of a running gateway.',
    '## For operators',
    'Most sites need only the options of this section. Time slices, weights and priorities apply ' +
      'under the policies `shared` (the default on a GPU server) and `fair`.',
    ...Object.entries(COMMON_OPTIONS_BY_GOAL).flatMap(([heading, names]) =>
      section(heading, names),
    ),
    '## For tuning',
    '`nbos config --all` also lists a few timeouts for very slow machines.',
    ...byGroup(others.filter((name) => !SIMULATOR_OPTIONS.has(name))),
    '## For the simulator only',
    'A live site accepts the options of this section, but warns that they have no effect.',
    ...byGroup(others.filter((name) => SIMULATOR_OPTIONS.has(name))),
  ]);
}

function withDefaults(name: string, option: OptionDefinition): string {
  const general = code(`${name}=${shown(option.default)}`);
  const live = UP_DEFAULTS[name] ?? option.default;
  if (isDeepStrictEqual(live, option.default)) return general;
  return `${general} (nbos up: ${code(shown(live))})`;
}

function shown(value: unknown): string {
  if (Array.isArray(value)) return value.length === 0 ? '[]' : '[…]';
  return typeof value === 'object' ? '{…}' : String(value);
}

function meaningOf(option: OptionDefinition): string {
  const isListed =
    option.type === 'choice' &&
    option.choices.every((choice) => option.meaning.includes(`${choice}: `));
  const hasOwnForm = ['choice', 'host-types', 'faults'].includes(option.type);
  return hasOwnForm && !isListed
    ? `${option.meaning} (${legalValuesText(option)})`
    : option.meaning;
}
