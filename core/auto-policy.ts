// `auto` is a rule that picks a built-in policy for a cluster. Runs and journals record the pick.

import { hostCountBoundsOf, resolveConfig } from './config/config.ts';
import type { PartialConfig } from './config/options.ts';
import { aheadPolicy } from './policies/ahead.ts';
import { fairPolicy } from './policies/fair.ts';
import type { Policy } from './policies/policy.ts';
import { sharedPolicy } from './policies/shared.ts';

export const AUTO_POLICY_DESCRIPTION = {
  name: 'auto',
  summary: 'chooses shared on a fixed cluster, and ahead on one that can grow',
} as const;

/** The policy that `auto` stands for on the cluster that these options describe. */
export function chooseAutoPolicy(...layers: readonly PartialConfig[]): Policy {
  const config = resolveConfig(aheadPolicy.defaults, { gpuSharing: 'managed' }, ...layers);
  const { min, max } = hostCountBoundsOf(config);
  if (min < max && config.scaling !== 'none') return aheadPolicy;
  return config.gpuSharing === 'none' ? fairPolicy : sharedPolicy;
}

/** Tells the user which policy `auto` chose, and why. */
export function autoPolicyChoiceText(chosen: string): string {
  return `auto chose ${chosen}, as the cluster ${chosen === aheadPolicy.name ? 'can' : 'cannot'} grow`;
}
