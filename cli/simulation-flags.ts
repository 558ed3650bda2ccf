import type { PartialConfig } from '../core/config/options.ts';
import { NbosError } from '../core/errors.ts';
import { DEFAULT_REPORTS, REPORTS, type ReportName } from '../core/record/columns.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../sim/chance/zero-overhead.ts';
import {
  modelSizeOptions,
  preferGivenModelSizes,
  SCENARIOS,
  type ScenarioName,
} from '../sim/scenarios.ts';
import { didYouMeanHint } from '../util/text/suggest.ts';
import {
  booleanOption,
  durationOption,
  type FlagTable,
  getNumber,
  getString,
  getStrings,
  integerOption,
  isFlagSet,
  numberOption,
  type ParsedArguments,
  parseCommaList,
  stringOption,
} from './arguments.ts';

/** Flags of every command that simulates a cluster. FLAG_OPTIONS maps them to options. */
export const SIMULATION_FLAGS: FlagTable = {
  hosts: integerOption('hosts', 1, 'maximum number of hosts'),
  'gpus-per-host': integerOption('gpus-per-host', 0, 'GPUs of a host'),
  seed: integerOption('seed', 0, 'random seed'),
  fixed: booleanOption('all hosts are up from the start to the end'),
  ideal: booleanOption(
    'set all latencies, such as container starts, to zero; --set can switch single ones on again',
  ),
  loop: stringOption(
    "closed: a user's pause before the next cell starts when the previous cell ends; open: cells are submitted at their times in the trace",
    {
      choices: ['closed', 'open'],
    },
  ),
  until: durationOption('until', 'stop the run at this time, such as 17.5h'),
  scenario: stringOption(
    'preset of options: `paper` (the defaults), `cloud` (hosts take 5 min to boot, 5 GB models), or `fixed`, also called `lab` (no autoscaling, 24 GB GPUs, 5 GB models)',
    { choices: Object.keys(SCENARIOS) },
  ),
  'gpu-gb': numberOption('gpu-gb', 1, 'memory of each GPU, in GB, for policies that share GPUs'),
  'model-gb': numberOption(
    'model-gb',
    0.001,
    "size of every notebook's model, GB, whatever the trace says",
  ),
  config: stringOption('JSON file of options'),
  set: { type: 'array', string: true, requiresArg: true, describe: 'set options, as key=value …' },
  reports: stringOption('reports to write, such as summary,sessions; default all but events'),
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
export async function configLayersFromFlags(given: ParsedArguments): Promise<PartialConfig[]> {
  const { parseConfig, parseSetArguments, readConfigFile } = await import(
    '../util/config/config.ts'
  );
  const file = getString(given, 'config');
  const scenario = getString(given, 'scenario') as ScenarioName | undefined;
  const modelGb = getNumber(given, 'model-gb');
  const flags: Record<string, unknown> = modelGb === undefined ? {} : modelSizeOptions(modelGb);
  const gpuGb = getNumber(given, 'gpu-gb');
  if (gpuGb !== undefined) flags['gpuSizeMb'] = Math.round(1000 * gpuGb);
  for (const [name, option] of Object.entries(FLAG_OPTIONS))
    if (given[name] !== undefined) flags[option] = given[name];
  return [
    ...(scenario === undefined ? [] : [SCENARIOS[scenario]]),
    ...(isFlagSet(given, 'ideal') ? [ZERO_OVERHEAD_OPTIONS] : []),
    ...(file === undefined ? [] : [readConfigFile(file)]),
    parseSetArguments(getStrings(given, 'set')),
    parseConfig(flags, 'the command line'),
  ].map(preferGivenModelSizes);
}

/**
 * The reports to write: those named by `--reports`, else all but the events, which are many and
 * asked for with `--events`.
 * @throws NbosError usage
 */
export function requestedReports(given: ParsedArguments): ReportName[] {
  const text = getString(given, 'reports');
  const reports = new Set(text === undefined ? DEFAULT_REPORTS : namedReports(text));
  if (isFlagSet(given, 'events')) reports.add('events.csv');
  return [...reports];
}

function namedReports(text: string): ReportName[] {
  const known = Object.keys(REPORTS);
  return parseCommaList('reports', text).map((word) => {
    const name = word.endsWith('.csv') ? word : `${word}.csv`;
    if (known.includes(name)) return name as ReportName;
    const hint = didYouMeanHint(name, known);
    throw new NbosError('usage', `--reports: there is no report "${word}"`, hint);
  });
}
