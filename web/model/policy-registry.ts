import { POLICIES } from '../../core/policies/index.ts';
import type { Policy } from '../../core/policies/policy.ts';

/**
 * Scheduling policies that the page can run, by name. Custom policies are also keyed by file path.
 */
export const knownPolicies = new Map<string, Policy>(Object.entries(POLICIES));

/** Registers a custom policy that the gateway has served. */
export function registerPolicy(file: string, policy: Policy): void {
  knownPolicies.set(file, policy);
  knownPolicies.set(policy.name, policy);
}
