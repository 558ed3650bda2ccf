import type { PartialConfig } from '../core/config/options.ts';
import { NbosError } from '../core/errors.ts';
import { DEFAULT_REPORTS, REPORTS, type ReportName } from '../core/record/columns.ts';
import { IDEAL } from '../sim/chance/ideal.ts';
import { modelsOf, SCENARIOS, type ScenarioName, withSizesAsGiven } from '../sim/scenarios.ts';
import { suggestion } from '../traces/files/suggest.ts';
import {
  type Arguments,
  amount,
  commaList,
  count,
  duration,
  flag,
  isSet,
  numberOf,
  type OptionTable,
  textOf,
  word,
  wordsOf,
} from './arguments.ts';

/** Flags of every command that simulates a cluster. FLAG_OPTIONS maps them to options. */
export const RUN_FLAGS: OptionTable = {
  hosts: count('hosts', 1, 'most hosts at once'),
  'gpus-per-host': count('gpus-per-host', 0, 'GPUs of a host'),
  seed: count('seed', 0, 'random seed'),
  fixed: flag('all hosts are up from the start to the end'),
  ideal: flag('nothing takes time but cells and waiting for GPUs; --set switches latencies on'),
  loop: word('closed: think time starts at the reply; open: cells at their trace time', {
    choices: ['closed', 'open'],
  }),
  until: duration('until', 'stop the run at this time, such as 17.5h'),
  scenario: word(
    'paper: the defaults; cloud: 5 min to boot, 5 GB models; fixed (or lab): fixed hosts, 24 GB GPUs, 5 GB models',
    { choices: Object.keys(SCENARIOS) },
  ),
  'gpu-gb': amount('gpu-gb', 1, 'memory of each GPU, in GB, for policies that share GPUs'),
  'model-gb': amount(
    'model-gb',
    0.001,
    "size of every notebook's model, GB, whatever the trace says",
  ),
  config: word('JSON file of options'),
  set: { type: 'array', string: true, requiresArg: true, describe: 'options as key=value …' },
  reports: word('reports to write, such as summary,sessions; default all but events'),
};

const FLAG_OPTIONS = {
  hosts: 'hosts',
  'gpus-per-host': 'gpusPerHost',
  seed: 'seed',
  fixed: 'fixed',
  loop: 'loop',
  until: 'untilMs',
  oversize: 'oversize',
} as const;

/**
 * The layers of options that override the policy's defaults, from lowest to highest precedence:
 * `--scenario`, `--ideal`, `--config`, `--set`, other flags.
 */
export async function configLayers(given: Arguments): Promise<PartialConfig[]> {
  const { parseConfig, parseSettings, readConfigFile } = await import('../traces/files/config.ts');
  const file = textOf(given, 'config');
  const scenario = textOf(given, 'scenario') as ScenarioName | undefined;
  const modelGb = numberOf(given, 'model-gb');
  const flags: Record<string, unknown> = modelGb === undefined ? {} : modelsOf(modelGb);
  const gpuGb = numberOf(given, 'gpu-gb');
  if (gpuGb !== undefined) flags['gpuSizeMb'] = Math.round(1000 * gpuGb);
  for (const [name, option] of Object.entries(FLAG_OPTIONS))
    if (given[name] !== undefined) flags[option] = given[name];
  return [
    ...(scenario === undefined ? [] : [SCENARIOS[scenario]]),
    ...(isSet(given, 'ideal') ? [IDEAL] : []),
    ...(file === undefined ? [] : [readConfigFile(file)]),
    parseSettings(wordsOf(given, 'set')),
    parseConfig(flags, 'the command line'),
  ].map(withSizesAsGiven);
}

/**
 * The reports to write: those named by `--reports`, else all but the events, which are many and
 * asked for with `--events`.
 * @throws NbosError usage
 */
export function reportsAsked(given: Arguments): ReportName[] {
  const text = textOf(given, 'reports');
  const reports = new Set(text === undefined ? DEFAULT_REPORTS : namedReports(text));
  if (isSet(given, 'events')) reports.add('events.csv');
  return [...reports];
}

function namedReports(text: string): ReportName[] {
  const known = Object.keys(REPORTS);
  return commaList('reports', text).map((word) => {
    const name = word.endsWith('.csv') ? word : `${word}.csv`;
    if (known.includes(name)) return name as ReportName;
    const hint = suggestion(name, known);
    throw new NbosError('usage', `--reports: there is no report "${word}"`, hint);
  });
}
