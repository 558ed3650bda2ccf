import type { WhatIfScenario } from './chart-types.ts';

/** The fields of the what-if form, which the page's address holds as `whatif=fair,4,replicas,1`. */

/**
 * The options that the what-if form offers. Each has a label, and the factor that converts the
 * form's unit (such as minutes) to the option's unit (ms).
 */
export const CHANGEABLE = {
  bufferHosts: ['spare hosts', 1],
  replicas: ['replicas per kernel', 1],
  gpusPerHost: ['GPUs per host', 1],
  prewarmPerHost: ['prewarmed processes per host', 1],
  scaleInHoldMs: ['minutes until an idle host is released', 60_000],
  reclaimAfterMs: ['minutes until culling stops an idle kernel', 60_000],
  hostStartMeanMs: ['seconds for a host to boot', 1_000],
} as const;
export type Changeable = keyof typeof CHANGEABLE;

/** The text of each field. `hosts`, `option` and `value` are '' if they change nothing. */
export interface WhatIfFields {
  readonly policy: string;
  readonly hosts: string;
  readonly option: Changeable | '';
  readonly value: string;
}

export function whatIfQueryOf({ policy, hosts, option, value }: WhatIfFields): string {
  return [policy, hosts, ...(option === '' ? [] : [option, value])].join(',');
}

export function whatIfFieldsOf(query: string): WhatIfFields {
  const [policy = '', hosts = '', name = '', value = ''] = query.split(',');
  const option = Object.hasOwn(CHANGEABLE, name) ? (name as Changeable) : '';
  return { policy, hosts, option, value };
}

export function whatIfScenarioOf({ policy, hosts, option, value }: WhatIfFields): WhatIfScenario {
  const options = option === '' ? {} : { [option]: Number(value) * CHANGEABLE[option][1] };
  return { policy, hosts: Number(hosts), options };
}
