import type { Option, OptionGroup } from '../../core/config/option.ts';
import { OPTIONS } from '../../core/config/options.ts';
import { LIVE_OPTIONS } from '../../live/options.ts';
import { formOf } from '../../traces/files/config-schema.ts';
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
  latency: 'Simulated latencies',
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

export function optionsPage(): string {
  const all: [string, Option][] = Object.entries({ ...OPTIONS, ...LIVE_OPTIONS });
  return page('Options', [
    'Set options with `--set name=value` or `--config file.json`. A name ends in its unit, and ' +
      'times in ms may be written like `30s` or `17.5h`. Policies override some defaults. A ' +
      'distribution is a list of `[percent, ms]` points. `nbos config` also prints bounds and ' +
      'the source of each default; with `--json`, it prints long defaults in full.',
    ...Object.entries(HEADINGS).flatMap(([group, heading]) => [
      `## ${heading}`,
      table(
        ['Option and default', 'Meaning'],
        all
          .filter(([, option]) => option.group === group)
          .map(([name, option]) => [code(`${name}=${defaultOf(option)}`), meaningOf(option)]),
      ),
    ]),
  ]);
}

function defaultOf({ default: value }: Option): string {
  if (Array.isArray(value)) return value.length === 0 ? '[]' : '[…]';
  return typeof value === 'object' ? '{…}' : String(value);
}

function meaningOf(option: Option): string {
  const hasOwnForm = ['choice', 'host-types', 'faults'].includes(option.type);
  return hasOwnForm ? `${option.meaning} (${formOf(option)})` : option.meaning;
}
