import { POLICIES } from '../../core/policies/index.ts';
import type { Policy } from '../../core/policies/policy.ts';

/**
 * Scheduling policies that the page can run, by name. Custom policies are also keyed by file path.
 */
export const policies = new Map<string, Policy>(Object.entries(POLICIES));

/** Registers a custom policy that the gateway has served. */
export function learnPolicy(file: string, policy: Policy): void {
  policies.set(file, policy);
  policies.set(policy.name, policy);
}
