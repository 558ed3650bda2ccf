// `auto` is a rule that picks a built-in policy for a cluster. Runs and journals record the pick.

import { hostBoundsOf, resolveConfig } from './config/config.ts';
import type { PartialConfig } from './config/options.ts';
import { ahead } from './policies/ahead.ts';
import { fair } from './policies/fair.ts';
import type { Policy } from './policies/policy.ts';
import { shared } from './policies/shared.ts';

export const AUTO = {
  name: 'auto',
  summary: 'chooses shared on a fixed cluster, and ahead on one that can grow',
} as const;

/** The policy that `auto` stands for on the cluster that these options describe. */
export function autoPolicy(...layers: readonly PartialConfig[]): Policy {
  const config = resolveConfig(ahead.defaults, { gpuSharing: 'managed' }, ...layers);
  const { min, max } = hostBoundsOf(config);
  if (min < max && config.scaling !== 'none') return ahead;
  return config.gpuSharing === 'none' ? fair : shared;
}

/** Tells the user which policy `auto` chose, and why. */
export function autoText(chosen: string): string {
  return `auto chose ${chosen}, as the cluster ${chosen === ahead.name ? 'can' : 'cannot'} grow`;
}
