import { POLICIES } from '../../core/policies/index.ts';
import type { Policy } from '../../core/policies/policy.ts';

/** The policies that this page has, by name and by the file as journals name it. */
export const policies = new Map<string, Policy>(Object.entries(POLICIES));

/** Registers a custom policy that the gateway has served. */
export function learnPolicy(file: string, policy: Policy): void {
  policies.set(file, policy);
  policies.set(policy.name, policy);
}
