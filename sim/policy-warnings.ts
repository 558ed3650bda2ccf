import type { PartialConfig } from '../core/config/options.ts';
import type { Policy } from '../core/policies/policy.ts';

/** Warns if a policy has an `order` that neither its defaults nor `config` turn on. */
export function policyWarnings({ name, order, defaults }: Policy, config: PartialConfig): string[] {
  if (order === undefined || [defaults.queueOrder, config.queueOrder].includes('policy')) return [];
  return [`order() of policy ${name} is never called. Add queueOrder: 'policy' to its defaults.`];
}
